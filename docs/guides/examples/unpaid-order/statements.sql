CREATE TABLE order_events (
    order_id STRING,
    status STRING,
    changed_at TIMESTAMP(3),
    WATERMARK FOR changed_at AS changed_at - INTERVAL '1' MINUTE
) WITH (
    'connector' = 'kafka', 'topic' = 'order_events', 'format' = 'json',
    'partitions' = '2', 'idle' = 'never', 'retention_ms' = '-1'
);

CREATE STREAM unpaid_orders AS
    SELECT order_id, declines, due_at
    FROM order_events MATCH_RECOGNIZE (
        PARTITION BY order_id
        ORDER BY changed_at
        MEASURES
            COUNT(CASE WHEN status = 'declined' THEN 1 END) AS declines,
            MATCH_ROWTIME() AS due_at,
            MATCH_TIMED_OUT() AS is_overdue
        ONE ROW PER MATCH SHOW TIMEOUT MATCHES
        AFTER MATCH SKIP PAST LAST ROW
        -- Without `pending`, any other event would end the match before it could time out.
        PATTERN (placed pending* settled) WITHIN INTERVAL '30' MINUTE
        DEFINE
            placed AS status = 'placed',
            pending AS status NOT IN ('paid', 'cancelled'),
            settled AS status IN ('paid', 'cancelled')
    )
    WHERE is_overdue;
