CREATE TABLE order_lines (
    order_id INT,
    product STRING
) WITH (
    'connector' = 'kafka',
    'topic' = 'order_lines',
    'format' = 'json',
    'partitions' = '2',
    'retention_ms' = '-1',
    'scan.startup.mode' = 'earliest-offset'
);

-- `<` gives each pair once. DISTINCT counts an order once, even if it lists a product twice.
CREATE TABLE bought_together AS
    SELECT a.product, b.product AS other_product, COUNT(DISTINCT a.order_id) AS orders
    FROM order_lines a
    JOIN order_lines b ON a.order_id = b.order_id AND a.product < b.product
    GROUP BY a.product, b.product
    HAVING COUNT(DISTINCT a.order_id) >= 2;
