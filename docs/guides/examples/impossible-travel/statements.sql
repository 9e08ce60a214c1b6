CREATE TABLE logins (
    account STRING,
    city STRING,
    lat DOUBLE,
    lon DOUBLE,
    logged_in_at TIMESTAMP(3),
    WATERMARK FOR logged_in_at AS logged_in_at - INTERVAL '1' MINUTE
) WITH (
    'connector' = 'kafka', 'topic' = 'logins', 'format' = 'json',
    'partitions' = '2', 'idle' = 'never', 'retention_ms' = '-1'
);

-- At 900 km/h, plus 100 km because the location of an IP address is imprecise.
CREATE FUNCTION reachable_km(since TIMESTAMP(3), until TIMESTAMP(3)) RETURNS DOUBLE
    RETURN 100 + 0.25 * TIMESTAMPDIFF(SECOND, since, until);

-- Every place is reachable within a day, so older logins need no state.
CREATE STREAM impossible_trips AS
    SELECT * FROM logins MATCH_RECOGNIZE (
        PARTITION BY account
        ORDER BY logged_in_at
        MEASURES
            a.city AS origin,
            b.city AS destination,
            CAST(ROUND(GEO_DISTANCE(a.lat, a.lon, b.lat, b.lon)) AS INT) AS km,
            TIMESTAMPDIFF(MINUTE, a.logged_in_at, b.logged_in_at) AS minutes,
            MATCH_ROWTIME() AS logged_in_at
        AFTER MATCH SKIP TO NEXT ROW
        PATTERN (a b) WITHIN INTERVAL '1' DAY
        DEFINE b AS GEO_DISTANCE(a.lat, a.lon, b.lat, b.lon) > reachable_km(a.logged_in_at, b.logged_in_at)
    );
