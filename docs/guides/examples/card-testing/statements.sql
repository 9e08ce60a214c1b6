CREATE TABLE charges (
    card STRING,
    amount DOUBLE,
    charged_at TIMESTAMP(3),
    WATERMARK FOR charged_at AS charged_at - INTERVAL '1' MINUTE
) WITH (
    'connector' = 'kafka', 'topic' = 'charges', 'format' = 'json',
    'partitions' = '2', 'idle' = 'never', 'retention_ms' = '-1'
);

-- 10 points for each small charge and one for every 20 spent, up to 100.
CREATE FUNCTION risk_score(probes BIGINT, amount DOUBLE) RETURNS INT
    RETURN LEAST(100, COALESCE(10 * probes + FLOOR(amount / 20), 0));

CREATE STREAM card_alerts AS
    SELECT card, probes, amount, risk_score(probes, amount) AS score, charged_at
    FROM charges MATCH_RECOGNIZE (
        PARTITION BY card
        ORDER BY charged_at
        MEASURES COUNT(probe.amount) AS probes, purchase.amount AS amount, MATCH_ROWTIME() AS charged_at
        AFTER MATCH SKIP PAST LAST ROW
        PATTERN (probe{3,} purchase) WITHIN INTERVAL '10' MINUTE
        DEFINE probe AS probe.amount < 5, purchase AS purchase.amount >= 500
    );
