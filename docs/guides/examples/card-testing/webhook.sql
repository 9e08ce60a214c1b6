CREATE TABLE fraud_desk (card STRING, amount DOUBLE, score INT)
    WITH ('connector' = 'http', 'url' = 'http://127.0.0.1:8099/alerts', 'retention_ms' = '-1');

INSERT INTO fraud_desk SELECT card, amount, score FROM card_alerts WHERE score >= 70;
