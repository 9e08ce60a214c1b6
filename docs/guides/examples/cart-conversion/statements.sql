CREATE TABLE carts (
    cart_id INT,
    shopper STRING,
    created_at TIMESTAMP(3),
    WATERMARK FOR created_at AS created_at - INTERVAL '5' MINUTE
) WITH (
    'connector' = 'kafka',
    'topic' = 'carts',
    'format' = 'json',
    'partitions' = '2',
    'idle' = 'never',
    'retention_ms' = '-1',
    'scan.startup.mode' = 'earliest-offset'
);

-- A cart has at most one checkout.
CREATE TABLE checkouts (
    order_id INT,
    cart_id INT,
    paid_at TIMESTAMP(3),
    WATERMARK FOR paid_at AS paid_at - INTERVAL '5' MINUTE
) WITH (
    'connector' = 'kafka',
    'topic' = 'checkouts',
    'format' = 'json',
    'partitions' = '2',
    'idle' = 'never',
    'retention_ms' = '-1',
    'scan.startup.mode' = 'earliest-offset'
);

-- order_id is null for a cart that was not paid within 30 minutes.
CREATE VIEW cart_outcomes AS
    SELECT c.cart_id, c.shopper, c.created_at, k.order_id
    FROM carts c
    LEFT JOIN checkouts k
        ON k.cart_id = c.cart_id AND k.paid_at BETWEEN c.created_at AND c.created_at + INTERVAL '30' MINUTE;

CREATE TABLE abandoned_carts (
    cart_id INT,
    shopper STRING,
    created_at TIMESTAMP(3)
) WITH ('connector' = 'kafka', 'topic' = 'abandoned_carts', 'format' = 'json', 'partitions' = '1', 'retention_ms' = '-1');

INSERT INTO abandoned_carts
SELECT cart_id, shopper, created_at FROM cart_outcomes WHERE order_id IS NULL;

CREATE TABLE conversion_by_hour (
    window_start TIMESTAMP(3),
    created BIGINT,
    paid BIGINT,
    rate DOUBLE
) WITH ('connector' = 'kafka', 'topic' = 'conversion_by_hour', 'format' = 'json', 'partitions' = '1', 'retention_ms' = '-1');

INSERT INTO conversion_by_hour
SELECT window_start, COUNT(*), COUNT(order_id), CAST(COUNT(order_id) AS DOUBLE) / COUNT(*)
FROM TABLE(TUMBLE(TABLE cart_outcomes, DESCRIPTOR(created_at), INTERVAL '1' HOUR))
GROUP BY window_start, window_end;
