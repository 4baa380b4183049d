-- Statements that once returned wrong results, or that the generator does not create. Each line is
-- one query on the tables of tables.rs.
SELECT 2147483647 + 1
SELECT -2147483648, 2147483648, 2147483647
SELECT 1/2, 7/2, -7/2, 7 % 3, 7.0 / 2
SELECT n FROM plain UNION SELECT name FROM plain
SELECT 1 UNION SELECT 1.5 UNION SELECT 2::float8
SELECT small FROM plain EXCEPT SELECT big FROM plain
SELECT price FROM plain INTERSECT SELECT 1
SELECT round(2.5), round(2.5::float8)
SELECT abs(n), n + 1, CASE WHEN true THEN 1 END, n::text, count(*) OVER () FROM plain
SELECT sum, count FROM (SELECT sum(n), count(*) FROM plain) s
SELECT n::text FROM plain ORDER BY n
SELECT * FROM (SELECT n, n, abs(n), abs(n) FROM plain) s
SELECT avg(0.000001 * n), avg(price), avg(price * price) FROM plain
SELECT 0.000001 / 3, 1.0 / 3, 100000 / 7.0, 1e-7 / 3
SELECT (SELECT count(*) FROM other z WHERE z.n = a.n GROUP BY ROLLUP (flag) LIMIT 1) FROM plain a
SELECT n FROM plain a WHERE EXISTS (SELECT 1 FROM other z WHERE z.n = a.n GROUP BY ROLLUP (z.flag))
SELECT flag, count(*) FROM plain GROUP BY ROLLUP (flag)
SELECT count(*) FROM plain WHERE false GROUP BY ROLLUP (flag)
SELECT flag, n, count(*) FROM plain GROUP BY GROUPING SETS ((flag), (n), ())
SELECT CASE WHEN 1 THEN 2 END
SELECT CASE WHEN true THEN 1 ELSE 'a' END
SELECT CASE WHEN true THEN 1 ELSE '2' END, coalesce(NULL, 3, '4'), greatest('10', 9)
SELECT coalesce(n, 'x') FROM plain
SELECT coalesce(n, name) FROM plain
SELECT mod(7, 2), ntile(2) OVER (ORDER BY id) FROM plain
SELECT moment::text, clock::text, 'at ' || moment, concat(flag, moment), flag || '' FROM plain
SELECT room, who FROM pair ORDER BY who, room LIMIT 5
SELECT p.who FROM pair p JOIN pair q ON p.room = q.room WHERE p.room = 1 ORDER BY p.who
SELECT row_number() OVER (ORDER BY who, room), room FROM pair ORDER BY 1
SELECT * FROM plain a FULL JOIN pair p ON p.room = a.n ORDER BY 1, 15, 16
SELECT n, count(*) FROM plain a FULL JOIN other b USING (n) GROUP BY n
SELECT DISTINCT n + 1 FROM plain ORDER BY n + 1
SELECT DISTINCT ON (n) n, id FROM plain ORDER BY n, id DESC
SELECT - n AS n FROM plain ORDER BY n
SELECT - n AS n, id FROM plain ORDER BY n + 0, id
SELECT n % 2 AS n, count(*) FROM plain GROUP BY n
WITH RECURSIVE r AS (SELECT 1 AS n UNION ALL SELECT n + 1 FROM r WHERE n < 5) SELECT n, n * 2 FROM r
WITH RECURSIVE r (a) AS (SELECT id FROM plain UNION SELECT a + 1 FROM r WHERE a < 20) SELECT a FROM r
WITH q AS (SELECT n, max(price) FROM plain GROUP BY n) SELECT max FROM q ORDER BY 1
VALUES (1, 'a'), (2, 'b')
SELECT * FROM plain p, LATERAL (SELECT p.n AS a, p.id, o.id AS b FROM other o WHERE o.n = p.n) s
SELECT i, x FROM generate_series(1, 3) i, (VALUES (1), (NULL)) v (x)
SELECT column1 + 1, column2 FROM (VALUES (1, 1.5), (2, 2)) v
SELECT x FROM (VALUES (1), (NULL), (2147483648)) v (x)
SELECT string_agg(name, ',' ORDER BY id), string_agg(DISTINCT name, ',' ORDER BY name) FROM plain
SELECT n FROM plain WHERE n = '1'
SELECT n FROM plain WHERE name = 1
SELECT day + 1, day - day, day - 1, moment - INTERVAL '1 month' FROM plain
SELECT day + n, extract(epoch FROM moment), date_part('year', day) FROM plain
SELECT price::int, ratio::int, price::text, (price * 2)::decimal(12, 1) FROM plain
SELECT count(*), count(n), sum(n), avg(n), min(name), max(day) FROM plain WHERE false
SELECT sum(n) FROM plain HAVING sum(n) > 1000
SELECT name LIKE 'a\_%', name LIKE '%', name SIMILAR TO '(a|b)+' FROM plain
SELECT lag(n) OVER w, sum(n) OVER w FROM plain WINDOW w AS (PARTITION BY flag ORDER BY id)
SELECT sum(n) OVER (ORDER BY n RANGE BETWEEN 1 PRECEDING AND CURRENT ROW), n FROM plain
SELECT small + 1::smallint, small * small, small::int * 2 FROM plain
SELECT 'a' < 'B', 'ä' > 'z', upper('ä'), length('ä'), octet_length('ä')
SELECT position('b' IN name), substring(name FROM 2), left(name, -1), right(name, -1) FROM plain
SELECT (n, name) < (2, 'b'), (n, name) = (1, 'a') FROM plain
SELECT NULL, 'x', true, 1.50, DATE '2024-02-29', now() IS NULL
SELECT max(small) + 32767::smallint FROM extreme
SELECT sum(small), sum(n), sum(big) FROM extreme
SELECT n + 1 FROM extreme
SELECT big * 2 FROM extreme
SELECT - n, abs(n) FROM extreme
SELECT n::smallint FROM extreme
SELECT big::int FROM extreme
SELECT ratio * 1e10 FROM extreme
SELECT extract(year FROM day) FROM plain
SELECT left(price, 1), rpad(ratio, 3) FROM plain
SELECT (row_number() OVER (ORDER BY id) - 1) / 2, rank() OVER (ORDER BY n) - 10 FROM plain
SELECT id - row_number() OVER (ORDER BY id) AS island, count(*) FROM plain GROUP BY id
SELECT extract(month FROM day) / 3, ceil(extract(month FROM day) / 3) FROM plain
SELECT (SELECT sum(p.n) FROM other LIMIT 1) FROM plain p
SELECT coalesce(day, '2024-01-31'), coalesce(moment, '2024-01-31'), nullif(flag, 'true') FROM plain
SELECT id FROM plain WHERE n ISNULL
SELECT n ISNULL, (n, name) IS NULL, (n, name) IS NOT NULL FROM plain
SELECT sum(n::real / 10), avg(n::real) FROM plain
SELECT regexp_replace('foobar', 'foo|foobar', 'x'), regexp_substr(name, '(a|ab)(b*)') FROM plain
SELECT regexp_replace(name, 'a*', '-', 'g'), E'a\nb' ~ 'a.b', name ~ '\ya' FROM plain
SELECT (SELECT id FROM plain ORDER BY id LIMIT 1) AS a, (SELECT id FROM plain ORDER BY id DESC LIMIT 1) AS b
-- Errors that once showed names of Arrow or DataFusion, or were internal ones.
SELECT name & name FROM plain
SELECT NULL % INTERVAL '1 day'
SELECT CASE WHEN flag THEN ROW(1, 2) ELSE ARRAY[n] END FROM plain
SELECT NOT ROW(1, 2)
SELECT ROW(1, 2) BETWEEN 1 AND 2
SELECT substr(name) FROM plain
SELECT generate_subscripts(n, 1) FROM plain
SELECT ARRAY[n] LIKE NULL FROM plain
SELECT 1.5::numeric || raw FROM plain
SELECT moment + NULL, moment - NULL, day - NULL, clock + NULL FROM plain
-- Literals with casts, which the direct executor may turn into parameters.
SELECT id FROM (SELECT id, id * interval '1 day' AS i FROM plain) s WHERE i = '7'::interval day ORDER BY id
SELECT id FROM plain WHERE name = 'abc'::varchar(1) OR price < '1.25'::numeric(4, 1) ORDER BY id
SELECT id FROM plain WHERE moment < '2024-03-01 10:00:00.6'::timestamp(0) AND n > '1'::smallint ORDER BY id
