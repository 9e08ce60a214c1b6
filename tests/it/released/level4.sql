-- Pipelines with every operator of feature level 4, over sources.sql.
CREATE STREAM raw_history (k STRING KEY, body STRING) WITH (kafka_topic='history', format='KAFKA');

-- The union of a subquery with itself alternates by batch, which exposes where its batches end.
CREATE TABLE unnested AS WITH u AS (SELECT k, e FROM orders CROSS JOIN UNNEST(ARRAY[v, v + 100]) AS t (e))
  SELECT * FROM u UNION ALL SELECT k, -e FROM u;
CREATE TABLE merged AS SELECT k, v FROM payments WHERE v > 50 UNION ALL SELECT k, v FROM orders WHERE v > 50;

CREATE TABLE totals AS SELECT k, COUNT(*) AS n, SUM(v) AS total, AVG(v) AS mean, COUNT(DISTINCT note) AS notes, LAST_VALUE(v) AS latest
  FROM orders GROUP BY k EMIT CHANGES;
CREATE TABLE extremes AS SELECT MOD(v, 3) AS class, MIN(v) AS least, MAX(k) AS last_key, COUNT(DISTINCT note) AS notes, COLLECT(MOD(v, 3)) AS classes
  FROM prices GROUP BY MOD(v, 3) EMIT CHANGES;
CREATE TABLE hopping AS WITH w AS (
    SELECT k, window_end AS until_time, SUM(v) AS total FROM TABLE(HOP(TABLE valid_payments, DESCRIPTOR(ts), INTERVAL '20' SECOND, INTERVAL '1' MINUTE))
    GROUP BY k, window_start, window_end HAVING SUM(v) > 90)
  SELECT * FROM w UNION ALL SELECT k, until_time, -total FROM w;
CREATE TABLE cumulating AS SELECT window_start, window_end, COUNT(DISTINCT k) AS n
  FROM TABLE(CUMULATE(TABLE valid_payments, DESCRIPTOR(ts), INTERVAL '20' SECOND, INTERVAL '2' MINUTE)) GROUP BY window_start, window_end;
CREATE TABLE sessions AS SELECT k, COUNT(*) AS n FROM valid_receipts WINDOW SESSION (8 SECONDS, GRACE PERIOD 5 SECONDS) GROUP BY k EMIT FINAL;
CREATE TABLE retained AS SELECT k, SUM(v) AS total FROM valid_receipts
  WINDOW TUMBLING (SIZE 1 MINUTE, RETENTION 29 MINUTES, GRACE PERIOD 5 SECONDS) GROUP BY k EMIT CHANGES;
CREATE TABLE days AS SELECT k, SUM(v) AS total FROM valid_receipts
  WINDOW TUMBLING (SIZE 1 DAY, TIME ZONE 'Europe/Oslo', GRACE PERIOD 5 SECONDS) GROUP BY k EMIT ON TIME;
CREATE TABLE running AS SELECT k, v, LAG(v) OVER (PARTITION BY k ORDER BY ts) AS previous,
    COUNT(DISTINCT note) OVER (PARTITION BY k ORDER BY ts) AS notes,
    MAX(v) OVER (PARTITION BY k ORDER BY ts ROWS BETWEEN 2 PRECEDING AND CURRENT ROW) AS most,
    SUM(v) OVER (PARTITION BY k ORDER BY ts RANGE BETWEEN INTERVAL '30' SECOND PRECEDING AND CURRENT ROW) AS total
  FROM valid_payments;

CREATE TABLE regular_join AS WITH j AS (
    SELECT /*+ STATE_TTL('o' = '1 h', 'p' = '1 h') */ o.k, o.v FROM orders o JOIN payments p ON o.k = p.k AND MOD(o.v + p.v, 23) = 0)
  SELECT * FROM j UNION ALL SELECT k, -v FROM j;
CREATE TABLE outer_join AS SELECT COALESCE(p.k, c.k) AS k, COUNT(*) AS n, SUM(p.v) AS price, SUM(c.v) AS total
  FROM prices p FULL JOIN changes c ON p.k = c.k GROUP BY COALESCE(p.k, c.k) EMIT CHANGES;
CREATE TABLE semi_join AS SELECT k, v FROM prices p WHERE EXISTS (SELECT 1 FROM payments m WHERE m.k = p.k AND m.v > p.v)
  AND NOT EXISTS (SELECT 1 FROM changes c WHERE c.k = p.k AND c.v > p.v + 60) EMIT CHANGES;
CREATE TABLE interval_join AS SELECT p.k, p.v, o.v AS ordered FROM orders o RIGHT JOIN payments p
  ON o.k = p.k AND o.v > 30 AND p.ts BETWEEN o.ts - INTERVAL '2' SECOND AND o.ts + INTERVAL '8' SECOND;
CREATE STREAM lookup_join AS SELECT r.k, r.v, s.note FROM receipts r LEFT JOIN shops s WAIT 10 MINUTES ON r.k = s.k;
CREATE TABLE temporal_join AS SELECT m.k, m.v, p.v AS price FROM payments m JOIN prices FOR SYSTEM_TIME AS OF m.ts AS p ON m.k = p.k;

CREATE TABLE top_prices AS SELECT place, k, v FROM (SELECT *, ROW_NUMBER() OVER (ORDER BY v DESC, k) AS place FROM prices) WHERE place <= 3 EMIT CHANGES;
CREATE TABLE latest AS SELECT k, v, note FROM orders QUALIFY ROW_NUMBER() OVER (PARTITION BY k ORDER BY ts DESC) = 1 EMIT CHANGES;
CREATE TABLE cheapest AS SELECT k, v FROM prices QUALIFY DENSE_RANK() OVER (ORDER BY v / 20) <= 2 EMIT CHANGES;
CREATE TABLE window_rank AS SELECT k, v, window_end AS until_time FROM TABLE(TUMBLE(TABLE orders, DESCRIPTOR(ts), INTERVAL '1' MINUTE))
  QUALIFY RANK() OVER (PARTITION BY window_start, window_end ORDER BY v DESC) <= 3;
CREATE TABLE first_seen AS SELECT k, v FROM payments QUALIFY ROW_NUMBER() OVER (PARTITION BY v ORDER BY PROCTIME()) = 1;

CREATE TABLE rekeyed (code STRING, v BIGINT, PRIMARY KEY (code) NOT ENFORCED)
  WITH ('connector'='upsert-kafka', 'topic'='rekeyed', 'key.format'='json', 'value.format'='json');
INSERT INTO rekeyed SELECT SUBSTRING(k, 1, 2), v FROM prices EMIT CHANGES;
CREATE TABLE changelog (k STRING, v BIGINT) WITH ('connector'='kafka', 'topic'='changelog', 'format'='debezium-json');
INSERT INTO changelog SELECT k, v FROM changes;

-- Each format with a schema is read by a graph and by a linear window, and written by a graph.
CREATE STREAM in_avro (k STRING KEY, v BIGINT) WITH (kafka_topic='in_avro', value_format='AVRO', partitions=1);
CREATE STREAM in_protobuf (k STRING KEY, v BIGINT) WITH (kafka_topic='in_protobuf', value_format='PROTOBUF', partitions=1);
CREATE STREAM in_json (k STRING KEY, v BIGINT) WITH (kafka_topic='in_json', value_format='JSON_SR', partitions=1);
CREATE STREAM from_avro WITH (value_format='PROTOBUF') AS SELECT * FROM in_avro WHERE v > 70;
CREATE STREAM from_protobuf WITH (value_format='JSON_SR') AS SELECT * FROM in_protobuf WHERE v > 70;
CREATE STREAM from_json WITH (value_format='AVRO') AS SELECT * FROM in_json WHERE v > 70;
CREATE TABLE linear_tumbling AS SELECT k, SUM(v) AS total FROM in_avro WINDOW TUMBLING (SIZE 10 SECONDS, GRACE PERIOD 5 SECONDS) GROUP BY k EMIT FINAL;
CREATE TABLE linear_hopping AS SELECT k, COUNT(DISTINCT v) AS n FROM in_protobuf
  WINDOW HOPPING (SIZE 1 MINUTE, ADVANCE BY 30 SECONDS, GRACE PERIOD 5 SECONDS) GROUP BY k EMIT CHANGES;
CREATE TABLE linear_sessions AS SELECT k, SUM(v) AS total FROM in_json WINDOW SESSION (8 SECONDS, GRACE PERIOD 5 SECONDS) GROUP BY k EMIT FINAL;
