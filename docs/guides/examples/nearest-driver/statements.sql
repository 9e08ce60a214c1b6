-- Positions are metres east (x) and north (y) of a corner of the city. A cell is a square kilometre.
CREATE TABLE driver_positions (
    driver STRING,
    x INT,
    y INT,
    available BOOLEAN,
    reported_at TIMESTAMP(3),
    cell_x AS x / 1000,
    cell_y AS y / 1000,
    WATERMARK FOR reported_at AS reported_at - INTERVAL '1' MINUTE
) WITH (
    'connector' = 'kafka',
    'topic' = 'driver_positions',
    'format' = 'json',
    'partitions' = '2',
    'idle' = 'never',
    'retention_ms' = '-1',
    'scan.startup.mode' = 'earliest-offset'
);

CREATE TABLE ride_requests (
    ride INT,
    x INT,
    y INT,
    cell_x AS x / 1000,
    cell_y AS y / 1000
) WITH (
    'connector' = 'kafka',
    'topic' = 'ride_requests',
    'format' = 'json',
    'partitions' = '2',
    'retention_ms' = '-1',
    'scan.startup.mode' = 'earliest-offset'
);

CREATE VIEW latest_positions AS
    SELECT driver, x, y, cell_x, cell_y, available
    FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY driver ORDER BY reported_at DESC) AS place FROM driver_positions)
    WHERE place = 1;

-- The name breaks ties, so that the choice does not depend on arrival order.
CREATE TABLE nearest_drivers AS
    WITH candidates AS (
        SELECT r.ride, d.driver, SQRT(POWER(d.x - r.x, 2) + POWER(d.y - r.y, 2)) AS distance
        FROM ride_requests r
        JOIN latest_positions d ON d.cell_x = r.cell_x AND d.cell_y = r.cell_y
        WHERE d.available
    )
    SELECT ride, driver, CAST(ROUND(distance) AS INT) AS metres
    FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY ride ORDER BY distance, driver) AS place FROM candidates)
    WHERE place = 1;
