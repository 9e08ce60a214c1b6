SET TimeZone = 'America/New_York';
CREATE TABLE t (id int PRIMARY KEY, z timestamptz, l timestamp, d date);
INSERT INTO t VALUES (1, '2026-03-07 23:30', '2026-03-07 23:30+09', '2026-03-08'), (2, '2026-11-01 05:30:00.25Z', timestamptz '2026-11-01 05:30Z', timestamptz '2026-11-02 01:00Z');
SELECT z, l, d, z::timestamp, l::timestamptz, d::timestamptz, z::date, z::time, z::text, l || '', to_json(z) FROM t ORDER BY id;
-- T z:1184|l:1114|d:1082|z:1114|l:1184|d:1184|z:1082|z:1083|z:25|?column?:25|to_json:114; D 2026-03-07 23:30:00-05|2026-03-07 23:30:00|2026-03-08|2026-03-07 23:30:00|2026-03-07 23:30:00-05|2026-03-08 00:00:00-05|2026-03-07|23:30:00|2026-03-07 23:30:00-05|2026-03-07 23:30:00|"2026-03-07T23:30:00-05:00"; D 2026-11-01 01:30:00.25-04|2026-11-01 01:30:00|2026-11-01|2026-11-01 01:30:00.25|2026-11-01 01:30:00-05|2026-11-01 00:00:00-04|2026-11-01|01:30:00.25|2026-11-01 01:30:00.25-04|2026-11-01 01:30:00|"2026-11-01T01:30:00.25-04:00"
SELECT date_trunc('day', z), date_trunc('hour', z), date_trunc('day', l), date_trunc('month', d), date_trunc('day', z, 'Asia/Tokyo') FROM t ORDER BY id;
-- T date_trunc:1184|date_trunc:1184|date_trunc:1114|date_trunc:1184|date_trunc:1184; D 2026-03-07 00:00:00-05|2026-03-07 23:00:00-05|2026-03-07 00:00:00|2026-03-01 00:00:00-05|2026-03-07 10:00:00-05; D 2026-11-01 00:00:00-04|2026-11-01 01:00:00-04|2026-11-01 00:00:00|2026-11-01 00:00:00-04|2026-10-31 11:00:00-04
SELECT extract(hour FROM z), extract(hour FROM l), extract(epoch FROM z), date_part('timezone_hour', z), to_char(z, 'DD HH24 TZ OF'), date(z) FROM t ORDER BY id;
-- T extract:1700|extract:1700|extract:1700|date_part:701|to_char:25|date:1082; D 23|23|1772944200.000000|-5|07 23 EST -05|2026-03-07; D 1|1|1793511000.250000|-4|01 01 EDT -04|2026-11-01
SELECT z + interval '1 day', z + interval '24 hours', z + interval '1 month', z + id * interval '1 day', l + interval '1 day', d + interval '1 hour', z - l FROM t ORDER BY id;
-- T ?column?:1184|?column?:1184|?column?:1184|?column?:1184|?column?:1114|?column?:1114|?column?:1186; D 2026-03-08 23:30:00-04|2026-03-09 00:30:00-04|2026-04-07 23:30:00-04|2026-03-08 23:30:00-04|2026-03-08 23:30:00|2026-03-08 01:00:00|00:00:00; D 2026-11-02 01:30:00.25-05|2026-11-02 00:30:00.25-05|2026-12-01 01:30:00.25-05|2026-11-03 01:30:00.25-05|2026-11-02 01:30:00|2026-11-01 01:00:00|-00:59:59.75
SELECT z AT TIME ZONE 'Asia/Tokyo', l AT TIME ZONE 'Asia/Tokyo', z AT TIME ZONE 'UTC', l AT TIME ZONE 'UTC' FROM t WHERE id = 1;
-- T timezone:1114|timezone:1184|timezone:1114|timezone:1184; D 2026-03-08 13:30:00|2026-03-07 09:30:00-05|2026-03-08 04:30:00|2026-03-07 18:30:00-05
SELECT z = l, z < d, z = '2026-03-07 23:30', l = '2026-03-07 23:30Z', z BETWEEN l AND d, z IN (l, d), z = ANY (ARRAY[l]), z IS DISTINCT FROM l FROM t WHERE id = 1;
-- T ?column?:16|?column?:16|?column?:16|?column?:16|?column?:16|?column?:16|?column?:16|?column?:16; D t|t|t|t|t|t|t|f
SELECT coalesce(l, z), greatest(l, d), CASE WHEN id = 1 THEN '2026-01-01' ELSE z END, ARRAY[l, z] FROM t WHERE id = 1;
-- T coalesce:1184|greatest:1114|z:1184|array:1185; D 2026-03-07 23:30:00-05|2026-03-08 00:00:00|2026-01-01 00:00:00-05|{"2026-03-07 23:30:00-05","2026-03-07 23:30:00-05"}
SELECT a.id FROM t a JOIN t b ON a.z = b.l;
-- T id:23; D 1
SELECT id FROM t a WHERE l IN (SELECT z FROM t) AND EXISTS (SELECT 1 FROM t b WHERE b.l = a.z) AND z = (SELECT min(l) FROM t);
-- T id:23; D 1
SELECT (SELECT count(*) FROM t b WHERE b.z <= a.l) FROM t a ORDER BY id;
-- T count:20; D 1; D 2
SELECT z FROM t WHERE id = 1 UNION SELECT l FROM t WHERE id = 1 UNION SELECT '2026-01-01' ORDER BY 1;
-- T z:1184; D 2026-01-01 00:00:00-05; D 2026-03-07 23:30:00-05
SELECT date_trunc('day', z) AS day, max(l)::date, max(z)::date FROM t GROUP BY 1 HAVING max(l) < '2026-03-08' ORDER BY 1;
-- T day:1184|max:1082|max:1082; D 2026-03-07 00:00:00-05|2026-03-07|2026-03-07
SELECT x::text, y::text, (lag(x) OVER (ORDER BY y))::text FROM (SELECT l AS x, z AS y FROM t) q ORDER BY 1;
-- T x:25|y:25|lag:25; D 2026-03-07 23:30:00|2026-03-07 23:30:00-05|NULL; D 2026-11-01 01:30:00|2026-11-01 01:30:00.25-04|2026-03-07 23:30:00
SELECT x, y, extract(hour FROM x) FROM (VALUES (timestamp '2026-01-01', timestamptz '2026-01-01')) v (x, y);
-- T x:1114|y:1184|extract:1700; D 2026-01-01 00:00:00|2026-01-01 00:00:00-05|0
SELECT generate_series(date '2026-03-08', date '2026-03-09', interval '1 day'), generate_series(timestamp '2026-03-08', '2026-03-09', interval '1 day');
-- T generate_series:1184|generate_series:1114; D 2026-03-08 00:00:00-05|2026-03-08 00:00:00; D 2026-03-09 00:00:00-04|2026-03-09 00:00:00
SELECT * FROM generate_series(timestamptz '2026-03-01', '2026-04-01', interval '1 month');
-- T generate_series:1184; D 2026-03-01 00:00:00-05; D 2026-04-01 00:00:00-04
SELECT to_timestamp('2026-01-01', 'YYYY-MM-DD'), to_timestamp(0), make_timestamp(2026, 1, 1, 0, 0, 0), date_bin('1 day', z, '2026-01-01') FROM t WHERE id = 1;
-- T to_timestamp:1184|to_timestamp:1184|make_timestamp:1114|date_bin:1184; D 2026-01-01 00:00:00-05|1969-12-31 19:00:00-05|2026-01-01 00:00:00|2026-03-07 00:00:00-05
SELECT timestamptz '2026-03-08 02:30', timestamptz '1800-01-01Z', CAST('2026-01-01 10:00:00.6 Asia/Tokyo' AS timestamp(0) with time zone), localtimestamp = now()::timestamp, current_date = now()::date;
-- T timestamptz:1184|timestamptz:1184|timestamptz:1184|?column?:16|?column?:16; D 2026-03-08 03:30:00-04|1799-12-31 19:03:58-04:56:02|2025-12-31 20:00:01-05|t|t
SELECT lead(l, 1, '2026-01-01') OVER w, lead(z, 1, '2026-01-01') OVER w FROM t WINDOW w AS (ORDER BY id) ORDER BY id;
-- T lead:1114|lead:1184; D 2026-11-01 01:30:00|2026-11-01 01:30:00.25-04; D 2026-01-01 00:00:00|2026-01-01 00:00:00-05
SELECT percentile_disc(0.5) WITHIN GROUP (ORDER BY l), make_timestamptz(2026, 1, 1, 0, 0, 0) FROM t;
-- T percentile_disc:1114|make_timestamptz:1184; D 2026-03-07 23:30:00|2026-01-01 00:00:00-05
SELECT array_append(ARRAY[l], l), l || ARRAY[l], ARRAY[z] || l, array_position(ARRAY[z], '2026-03-07 23:30') FROM t WHERE id = 1;
-- T array_append:1115|?column?:1115|?column?:1185|array_position:23; D {"2026-03-07 23:30:00","2026-03-07 23:30:00"}|{"2026-03-07 23:30:00","2026-03-07 23:30:00"}|{"2026-03-07 23:30:00-05","2026-03-07 23:30:00-05"}|1
SELECT (SELECT v::text FROM (SELECT l AS v) q) FROM t ORDER BY id;
-- T v:25; D 2026-03-07 23:30:00; D 2026-11-01 01:30:00
CREATE VIEW v AS SELECT z::date AS d, l FROM t WHERE id = 1;
SET TimeZone = 'Asia/Kolkata';
SELECT v.*, date_trunc('hour', timestamptz '2026-01-01 00:00Z') FROM v;
-- T d:1082|l:1114|date_trunc:1184; D 2026-03-08|2026-03-07 23:30:00|2026-01-01 05:00:00+05:30
SET TimeZone = 'GMT+02:00';
SELECT to_timestamp(0);
-- T to_timestamp:1184; D 1969-12-31 22:00:00-02
SET TIME ZONE 2;
SELECT to_timestamp(0);
-- T to_timestamp:1184; D 1970-01-01 02:00:00+02
SET TimeZone = 'America/New_York';
WITH RECURSIVE r(n, l, z) AS (SELECT 1, timestamp '2024-01-01', timestamptz '2024-01-01' UNION ALL SELECT n + 1, l::date + 1, l + interval '1 day' FROM r WHERE n < 2) SELECT * FROM r ORDER BY n;
-- T n:23|l:1114|z:1184; D 1|2024-01-01 00:00:00|2024-01-01 00:00:00-05; D 2|2024-01-02 00:00:00|2024-01-02 00:00:00-05
SELECT 1 AS n, ARRAY[timestamptz '2024-01-01'] AS a UNION ALL SELECT 2, ARRAY[timestamp '2024-01-02'] ORDER BY n;
-- T n:23|a:1185; D 1|{"2024-01-01 00:00:00-05"}; D 2|{"2024-01-02 00:00:00-05"}
SELECT timestamptz '2024-02-09 12:00' + interval '1 month 24 hours' AS a, array_to_string(ARRAY[timestamptz '2024-01-01'], ',') AS b;
-- T a:1184|b:25; D 2024-03-10 13:00:00-04|2024-01-01 00:00:00-05
SELECT ARRAY[z] @> ARRAY[l] AS a, ARRAY[z] && ARRAY[l] AS b FROM (VALUES (timestamptz '2024-01-01', timestamp '2024-01-01')) t(z, l);
-- T a:16|b:16; D t|t
SELECT nullif(d, z) AS a, nullif(d, l) AS b, nullif(l, z) AS c, nullif(z, l) AS e, nullif(l, d) AS f, nullif(d, d::timestamptz) AS g, nullif(l, z)::text AS h FROM t WHERE id <= 2 ORDER BY id;
-- T a:1082|b:1082|c:1114|e:1184|f:1114|g:1082|h:25; D 2026-03-08|2026-03-08|NULL|NULL|2026-03-07 23:30:00|NULL|NULL; D 2026-11-01|2026-11-01|2026-11-01 01:30:00|2026-11-01 01:30:00.25-04|2026-11-01 01:30:00|NULL|2026-11-01 01:30:00
SELECT nullif(timestamp '2026-03-08 02:30', timestamptz '2026-01-01') AS a, nullif(date '2026-03-08', NULL::timestamptz) + 1 AS b, nullif(NULL::date, now()) AS c;
-- T a:1114|b:1082|c:1082; D 2026-03-08 02:30:00|2026-03-09|NULL
