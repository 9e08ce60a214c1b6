-- The sources of level4.sql and level5.sql. Final results must not depend on how inputs interleave,
-- so `shops` always gets the same rows and no join state expires. `EMIT CHANGES` marks the outputs of
-- which only the last record of each key is compared.
--
-- No topic may have 16 readers: with the shortest snapshot interval, their snapshots would trigger
-- each other without end.
SET 'idle' = 'never';
SET 'future' = 'never';

-- These streams write keys and values verbatim, including tombstones and unreadable records.
CREATE STREAM raw_orders (k STRING KEY, body STRING) WITH (kafka_topic='orders', format='KAFKA', partitions=2);
CREATE STREAM raw_payments (k STRING KEY, body STRING) WITH (kafka_topic='payments', format='KAFKA', partitions=1);
CREATE STREAM raw_prices (k STRING KEY, body STRING) WITH (kafka_topic='prices', format='KAFKA', partitions=1);
CREATE STREAM raw_shops (k STRING KEY, body STRING) WITH (kafka_topic='shops', format='KAFKA', partitions=1);
CREATE STREAM raw_changes (k STRING KEY, body STRING) WITH (kafka_topic='changes', format='KAFKA', partitions=1);

CREATE TABLE orders (k STRING, v BIGINT, note STRING, ts TIMESTAMP_LTZ(3) METADATA FROM 'timestamp', WATERMARK FOR ts AS ts - INTERVAL '5' SECOND)
  WITH ('connector'='kafka', 'topic'='orders', 'key.format'='raw', 'key.fields'='k', 'value.format'='json', 'value.fields-include'='EXCEPT_KEY');
CREATE TABLE payments (k STRING, v BIGINT, note STRING, ts TIMESTAMP_LTZ(3) METADATA FROM 'timestamp', WATERMARK FOR ts AS ts - INTERVAL '5' SECOND)
  WITH ('connector'='kafka', 'topic'='payments', 'key.format'='raw', 'key.fields'='k', 'value.format'='json', 'value.fields-include'='EXCEPT_KEY');
CREATE TABLE prices (k STRING, v BIGINT, note STRING, ts TIMESTAMP_LTZ(3) METADATA FROM 'timestamp', WATERMARK FOR ts AS ts - INTERVAL '5' SECOND, PRIMARY KEY (k) NOT ENFORCED)
  WITH ('connector'='upsert-kafka', 'topic'='prices', 'key.format'='raw', 'value.format'='json', 'value.fields-include'='EXCEPT_KEY');
CREATE TABLE changes (k STRING, v BIGINT) WITH ('connector'='kafka', 'topic'='changes', 'format'='debezium-json');
CREATE TABLE shops (k STRING PRIMARY KEY, v BIGINT, note STRING) WITH (kafka_topic='shops', value_format='JSON');
CREATE STREAM receipts (k STRING KEY, v BIGINT, note STRING) WITH (kafka_topic='payments', value_format='JSON');
-- A window over a view is a graph, and one directly over a source is linear.
CREATE VIEW valid_payments AS SELECT * FROM payments WHERE v >= 0;
CREATE VIEW valid_receipts AS SELECT * FROM receipts WHERE v >= 0;
