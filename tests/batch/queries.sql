-- Batch queries over undeclared topics. A line that starts with `--= ` is DuckDB's form of the query before it.

-- Groups
SELECT origin, COUNT(*) AS n FROM readings GROUP BY origin ORDER BY n DESC, origin LIMIT 3;
SELECT COUNT(*), COUNT(temp), COUNT(DISTINCT origin), MIN(time), MAX(day), SUM(gusts), AVG(gusts), AVG(temp) FROM readings;
SELECT COUNT(*), SUM(temp), MAX(origin) FROM readings WHERE id < 0;
SELECT origin, COUNT(*) FROM readings WHERE id < 0 GROUP BY origin;
SELECT origin, wet, COUNT(*), STDDEV_SAMP(temp) FROM readings GROUP BY 1, 2 ORDER BY 1, 2;
SELECT origin, wet, SUM(gusts) / COUNT(*) FROM readings GROUP BY ALL;
SELECT origin FROM readings GROUP BY origin HAVING COUNT(*) > 200 ORDER BY MIN(temp), origin;
SELECT "Sky Cover", COUNT(*) FILTER (WHERE wet) AS wet FROM readings GROUP BY "Sky Cover" ORDER BY 1 DESC;
SELECT id, MAX(temp) FROM readings GROUP BY id;
SELECT n, COUNT(*) FROM (SELECT day, COUNT(*) AS n FROM readings GROUP BY day) GROUP BY n ORDER BY n;
SELECT CASE WHEN temp < 0 THEN 'frost' WHEN temp >= 0 THEN 'mild' END AS kind, COUNT(*) FROM readings GROUP BY kind;
SELECT ROUND(AVG(temp), 2), 100.0 * SUM(CASE WHEN wet THEN 1 ELSE 0 END) / COUNT(*) FROM readings;
SELECT DISTINCT origin, wet FROM readings;
SELECT DISTINCT origin FROM readings ORDER BY origin DESC;

-- Dates and times
SELECT DATE_TRUNC('day', time) AS d, COUNT(*) AS n FROM readings GROUP BY d ORDER BY d;
SELECT DATE_TRUNC('day', time) AS day, COUNT(*) AS n FROM readings GROUP BY DATE_TRUNC('day', time) ORDER BY 1;
SELECT DATE_TRUNC('month', day), DATE_TRUNC('week', time), DATE_TRUNC('year', day), COUNT(*) FROM readings GROUP BY 1, 2, 3;
SELECT DATE_TRUNC('day', day), DATE_TRUNC('quarter', time), COUNT(*) FROM readings GROUP BY 1, 2;
SELECT CAST(time AS DATE), COUNT(*) FROM readings GROUP BY CAST(time AS DATE);
SELECT time::DATE AS d, COUNT(*) FROM readings GROUP BY d;
SELECT DATE(time) AS d, COUNT(*) FROM readings GROUP BY d;
SELECT DATE(CONVERT_TZ(time, 'UTC', 'Asia/Tokyo')) AS d, COUNT(*) FROM readings GROUP BY d
--= SELECT DATE(time + INTERVAL 9 HOUR) AS d, COUNT(*) FROM readings GROUP BY d;
SELECT day, COUNT(*) FROM readings GROUP BY day ORDER BY day;
SELECT EXTRACT(HOUR FROM time) AS h, EXTRACT(DOW FROM day), MONTH(time), DAY(time), COUNT(*) FROM readings GROUP BY 1, 2, 3, 4;
SELECT COUNT(*) FROM readings WHERE time >= '2014-01-01' AND time < '2014-01-05 12:00' AND day <> '2014-01-02';
SELECT COUNT(*) FROM readings WHERE day BETWEEN DATE '2013-12-24' AND '2013-12-26' OR time < TIMESTAMP '1970-01-01 00:00:00';
SELECT COUNT(*) FROM readings WHERE time + INTERVAL '1' DAY > day + INTERVAL '1' MONTH - INTERVAL 30 DAY;
SELECT COUNT(*) FROM readings WHERE time > NOW() - INTERVAL '1' HOUR AND day >= CURRENT_DATE
--= SELECT COUNT(*) FROM readings WHERE YEAR(time) > 2100 AND YEAR(day) > 2100;

-- Windows, for which no row is late
SELECT WINDOWSTART, COUNT(*) FROM (SELECT * FROM readings WHERE time IS NOT NULL) WINDOW TUMBLING (SIZE 1 DAY) ORDER BY 1
--= SELECT DATE_TRUNC('day', time), COUNT(*) FROM readings WHERE time IS NOT NULL GROUP BY 1 ORDER BY 1;
SELECT origin, WINDOWSTART, AVG(temp) FROM readings WINDOW TUMBLING (SIZE 1 HOUR) WHERE time IS NOT NULL GROUP BY origin
--= SELECT origin, DATE_TRUNC('hour', time), AVG(temp) FROM readings WHERE time IS NOT NULL GROUP BY 1, 2;
SELECT window_start, COUNT(*) FROM TABLE(TUMBLE(TABLE readings, DESCRIPTOR(day), INTERVAL '1' DAY)) WHERE day IS NOT NULL
GROUP BY window_start, window_end
--= SELECT day, COUNT(*) FROM readings WHERE day IS NOT NULL GROUP BY day;
SELECT origin, WINDOWSTART, COUNT(*) FROM readings WINDOW SESSION (90 MINUTES) WHERE time IS NOT NULL GROUP BY origin
--= SELECT origin, MIN(time), COUNT(*) FROM (SELECT *, SUM(starts) OVER (PARTITION BY origin ORDER BY time) AS session FROM (
    SELECT *, (time - LAG(time) OVER (PARTITION BY origin ORDER BY time) > INTERVAL 90 MINUTE IS TRUE)::INT AS starts
    FROM readings WHERE time IS NOT NULL)) GROUP BY origin, session;

-- Order and limits
SELECT * FROM readings ORDER BY id;
SELECT id, temp FROM readings ORDER BY temp, id;
SELECT id FROM readings ORDER BY "Sky Cover" DESC NULLS FIRST, time DESC, id LIMIT 700 OFFSET 20;
SELECT id, time FROM readings ORDER BY time, id LIMIT 5;
SELECT id FROM readings ORDER BY id LIMIT 0;
SELECT COUNT(*) FROM (SELECT * FROM readings LIMIT 7);
SELECT AVG(temp) FROM (SELECT temp FROM readings ORDER BY temp DESC LIMIT 100);

-- Joins, subqueries and sets
SELECT coast, COUNT(*), MAX(temp) FROM readings r JOIN airports a ON r.origin = a.code GROUP BY coast;
SELECT id, coast FROM readings LEFT JOIN airports ON origin = code;
SELECT code, origin, COUNT(*) FROM readings FULL JOIN airports ON origin = code GROUP BY code, origin;
SELECT a.code, b.code FROM airports a, airports b WHERE a.elevation < b.elevation /* notice: has no key */;
SELECT COUNT(*) FROM readings a JOIN readings b ON a.id = b.id + 1 AND a.temp > b.temp;
SELECT COUNT(*), COUNT(b.id) FROM readings a LEFT JOIN readings b ON a.time = b.time AND a.id <> b.id;
SELECT COUNT(*) FROM readings a JOIN readings b ON b.time BETWEEN a.time AND a.time + INTERVAL '5' MINUTE;
SELECT COUNT(*) FROM readings a WHERE NOT EXISTS (SELECT 1 FROM readings b WHERE b.time = a.time AND b.wet);
SELECT code FROM airports WHERE code IN (SELECT origin FROM readings GROUP BY ALL ORDER BY COUNT(*), 1 LIMIT 2);
SELECT COUNT(*) FROM readings WHERE temp > (SELECT AVG(temp) FROM readings);
SELECT id FROM readings r WHERE temp = (SELECT MAX(temp) FROM readings WHERE origin = r.origin);
SELECT code, (SELECT COUNT(*) FROM readings WHERE origin = code) FROM airports;
SELECT origin, COUNT(*) * 1.0 / (SELECT COUNT(*) FROM readings) FROM readings GROUP BY origin;
SELECT code FROM airports WHERE code NOT IN (SELECT origin FROM readings WHERE origin IS NOT NULL);
SELECT code FROM airports WHERE code NOT IN (SELECT origin FROM readings);
SELECT code FROM airports WHERE EXISTS (SELECT 1 FROM readings WHERE origin = code AND temp > 25);
WITH daily AS (SELECT day, SUM(gusts) AS total FROM readings GROUP BY day)
SELECT a.day, a.total - b.total FROM daily a JOIN daily b ON a.total > b.total + 900 /* notice: has no key */;
SELECT origin FROM readings UNION SELECT code FROM airports ORDER BY 1;
SELECT origin FROM readings EXCEPT SELECT code FROM airports;
SELECT origin FROM readings INTERSECT SELECT code FROM airports;
SELECT 'readings', COUNT(*) FROM readings UNION ALL SELECT 'airports', COUNT(*) FROM airports;

-- Ranks and frames
SELECT id, ROW_NUMBER() OVER (PARTITION BY origin ORDER BY temp DESC, id), RANK() OVER (ORDER BY gusts) FROM readings;
SELECT origin, id FROM readings QUALIFY ROW_NUMBER() OVER (PARTITION BY origin ORDER BY time DESC, id) <= 2;
SELECT origin, COUNT(*), DENSE_RANK() OVER (ORDER BY COUNT(*) DESC) FROM readings GROUP BY origin;
SELECT day, SUM(n) OVER (ORDER BY day), n - LAG(n) OVER (ORDER BY day) FROM (SELECT day, COUNT(*) AS n FROM readings GROUP BY day);
SELECT day, SUM(COUNT(*)) OVER (ORDER BY day DESC), COUNT(*) / SUM(COUNT(*)) OVER () FROM readings GROUP BY day;
SELECT id, temp - AVG(temp) OVER (PARTITION BY origin), MAX(gusts) OVER (ORDER BY id ROWS 3 PRECEDING) FROM readings;
SELECT id, COUNT(*) OVER (PARTITION BY origin ORDER BY time RANGE INTERVAL '1' HOUR PRECEDING) FROM readings;
SELECT id, COUNT(*) OVER (ORDER BY gusts RANGE 1 PRECEDING), COUNT(*) OVER (ORDER BY gusts) FROM readings;

-- Expressions
SELECT COUNT(*) FROM readings WHERE NOT (temp > 0) OR "Sky Cover" ILIKE 'FEW%' OR origin NOT IN ('EWR', 'JFK');
SELECT LOWER(origin) || '-' || gusts, LENGTH("Sky Cover"), COALESCE(temp, 0), gusts % 7, ABS(temp) FROM readings WHERE id < 50;
