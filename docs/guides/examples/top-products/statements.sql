CREATE TABLE purchases (
    product STRING,
    quantity INT,
    bought_at TIMESTAMP(3),
    WATERMARK FOR bought_at AS bought_at - INTERVAL '5' MINUTE
) WITH (
    'connector' = 'kafka',
    'topic' = 'purchases',
    'format' = 'json',
    'partitions' = '2',
    'idle' = 'never',
    'retention_ms' = '-1',
    'scan.startup.mode' = 'earliest-offset'
);

CREATE TABLE top_products (
    window_start TIMESTAMP(3),
    place BIGINT,
    product STRING,
    sold BIGINT
) WITH ('connector' = 'kafka', 'topic' = 'top_products', 'format' = 'json', 'partitions' = '1', 'retention_ms' = '-1');

-- The name breaks ties, so that the ranking does not depend on arrival order.
INSERT INTO top_products
SELECT window_start, place, product, sold
FROM (
    SELECT *, ROW_NUMBER() OVER (PARTITION BY window_start, window_end ORDER BY sold DESC, product) AS place
    FROM (
        SELECT window_start, window_end, product, SUM(quantity) AS sold
        FROM TABLE(TUMBLE(TABLE purchases, DESCRIPTOR(bought_at), INTERVAL '1' HOUR))
        GROUP BY window_start, window_end, product
    )
)
WHERE place <= 3;
