CREATE TABLE heartbeats (
    sensor STRING,
    battery INT,
    sent_at TIMESTAMP(3),
    WATERMARK FOR sent_at AS sent_at - INTERVAL '1' MINUTE
) WITH (
    'connector' = 'kafka', 'topic' = 'heartbeats', 'format' = 'json',
    'partitions' = '2', 'idle' = 'never', 'retention_ms' = '-1'
);

CREATE STREAM silent_sensors AS
    SELECT sensor, battery, last_seen
    FROM heartbeats MATCH_RECOGNIZE (
        PARTITION BY sensor
        ORDER BY sent_at
        MEASURES seen.battery AS battery, seen.sent_at AS last_seen, MATCH_TIMED_OUT() AS is_silent
        ONE ROW PER MATCH SHOW TIMEOUT MATCHES
        AFTER MATCH SKIP TO NEXT ROW
        PATTERN (seen seen_again) WITHIN INTERVAL '5' MINUTE
        DEFINE seen_again AS TRUE
    )
    WHERE is_silent;
