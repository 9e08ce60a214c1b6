-- What feature level 5 adds, over sources.sql.
CREATE STREAM raw_events (k STRING KEY, body STRING) WITH (kafka_topic='events', format='KAFKA', partitions=1);
CREATE TABLE events (k STRING, v BIGINT, PRIMARY KEY (k) NOT ENFORCED) WITH ('connector'='kafka', 'topic'='events', 'format'='debezium-json');

-- `spanning` has only partial matches in the archive, where no `v` reaches 93.
CREATE STREAM spanning AS SELECT * FROM payments MATCH_RECOGNIZE (
  PARTITION BY k ORDER BY ts MEASURES COUNT(low.v) AS n, SUM(low.v) AS total
  AFTER MATCH SKIP PAST LAST ROW PATTERN (low+ high) DEFINE low AS v < 93, high AS v >= 93);
CREATE STREAM dips AS SELECT k, v, direction, nth, lowest FROM orders MATCH_RECOGNIZE (
  PARTITION BY k ORDER BY ts MEASURES CLASSIFIER() AS direction, MATCH_NUMBER() AS nth, FINAL MIN(v) AS lowest
  ALL ROWS PER MATCH AFTER MATCH SKIP PAST LAST ROW PATTERN (down+ up+) WITHIN INTERVAL '2' MINUTE
  DEFINE down AS v < PREV(v), up AS v > PREV(v));
CREATE STREAM timeouts AS SELECT * FROM payments MATCH_RECOGNIZE (
  PARTITION BY k ORDER BY ts MEASURES a.v AS opening, COUNT(*) AS n, MATCH_TIMED_OUT() AS timed_out
  ONE ROW PER MATCH SHOW TIMEOUT MATCHES AFTER MATCH SKIP TO NEXT ROW PATTERN (a (odd | even)*? z) WITHIN INTERVAL '50' SECOND
  DEFINE odd AS MOD(v, 2) = 1, even AS MOD(v, 2) = 0, z AS SUM(odd.v) > 150);

-- `scored` keeps the bodies that it was created with.
CREATE FUNCTION bonus(v BIGINT) RETURNS BIGINT RETURN v + 1000;
CREATE FUNCTION score(v BIGINT, note STRING) RETURNS BIGINT STRICT RETURN bonus(v) * LENGTH(note);
CREATE STREAM scored AS SELECT k, score(v, note) AS points FROM receipts WHERE v > 70;
CREATE OR REPLACE FUNCTION bonus(v BIGINT) RETURNS BIGINT RETURN v + 2000;

CREATE MATERIALIZED VIEW sales AS SELECT SUM(v) AS total, k, COUNT(*) AS n FROM payments GROUP BY k;
CREATE MATERIALIZED VIEW priced_sales AS SELECT s.k, s.total * p.v AS worth FROM sales s LEFT JOIN prices p ON s.k = p.k;
CREATE MATERIALIZED VIEW gaps AS SELECT k, v - LAG(v) OVER (ORDER BY v, k) AS gap FROM prices;
CREATE MATERIALIZED VIEW rolled_up AS SELECT k, SUM(v) AS total FROM events GROUP BY ROLLUP (k);
CREATE MATERIALIZED VIEW keyless AS SELECT k, v FROM changes UNION ALL SELECT k, v FROM events;
CREATE MATERIALIZED VIEW labeled AS SELECT p.k, l.label FROM prices p JOIN (VALUES (0, 'even'), (1, 'odd')) AS l (parity, label) ON MOD(p.v, 2) = l.parity;
-- A row expires in 2013 or in 2200, so the result does not depend on today's date.
CREATE MATERIALIZED VIEW unexpired AS SELECT k, COUNT(*) AS n FROM payments
  WHERE CASE WHEN v < 50 THEN ts + INTERVAL '30' SECOND ELSE TO_TIMESTAMP_LTZ(7258118400000, 3) END > NOW() GROUP BY k;

CREATE TABLE copied_prices AS SELECT k, v FROM prices WHERE v > 10 EMIT CHANGES;
CREATE TABLE session_rows AS SELECT v, window_start AS from_time, window_end AS until_time
  FROM TABLE(SESSION(TABLE payments PARTITION BY k, DESCRIPTOR(ts), INTERVAL '8' SECOND));
-- From level 5, this window is a graph that stands for a linear plan.
CREATE TABLE plain_window AS SELECT k, SUM(v) AS total FROM receipts WINDOW TUMBLING (SIZE 20 SECONDS, GRACE PERIOD 5 SECONDS) GROUP BY k EMIT FINAL;
-- It gains an aggregate after the first snapshots.
CREATE TABLE migrated AS SELECT k, COUNT(*) AS n FROM payments GROUP BY k EMIT CHANGES;

CREATE TABLE alerts (v BIGINT, note STRING) USING CONNECTION hook WITH ('connector'='http');
INSERT INTO alerts SELECT v, note FROM payments;

-- Stored dialects, logical types and microseconds.
SET 'dialect' = 'standard';
CREATE MATERIALIZED VIEW typed AS SELECT k, CAST(MAX(v) AS SMALLINT) AS most, MEDIAN(v) AS middle, CAST(MAX(ts) AS TIMESTAMP(6)) AS seen FROM payments GROUP BY k;
SET 'dialect' = 'postgresql';
CREATE MATERIALIZED VIEW averages AS SELECT k, avg(v) AS mean, sum(v) / 7 AS share, max(note)::varchar(2) AS note FROM prices GROUP BY k;
