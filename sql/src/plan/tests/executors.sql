-- The script of `executors.rs`. Each line after `setup` runs once.
setup
CREATE TYPE mood AS ENUM ('sad', 'ok')
CREATE TABLE people (id BIGINT PRIMARY KEY, name TEXT, code UUID UNIQUE, born DATE, mood mood, mark CHAR(3), score FLOAT8, price NUMERIC, cost DECIMAL(8, 2), tags TEXT[], doc JSONB)
CREATE TABLE rooms (id INT PRIMARY KEY, title TEXT NOT NULL, other TEXT)
CREATE TABLE members (person BIGINT, room INT, seen BIGINT, who TEXT, PRIMARY KEY (person, room))
CREATE TABLE messages (id BIGINT PRIMARY KEY, room BIGINT, author INT, body TEXT, at TIMESTAMPTZ, local TIMESTAMP)
CREATE INDEX by_room ON messages (room, id)
CREATE INDEX ON messages (author) WHERE body <> 'text 1'
CREATE INDEX ON people (lower(name))
CREATE INDEX ON people (score DESC)
CREATE INDEX ON messages (at)
CREATE INDEX ON members (who, seen)
CREATE INDEX ON messages USING gin (to_tsvector('simple', body))
CREATE USER TABLE notes (id INT PRIMARY KEY, room INT, body TEXT)
CREATE VIEW recent AS SELECT id, room, upper(body) AS body FROM messages WHERE id > 20
INSERT INTO people SELECT i, CASE WHEN i <> 3 THEN 'Name ' || i % 5 END, ('abcdef00-0000-4000-8000-00000000000' || i)::uuid, DATE '2024-03-28' + i, CASE WHEN i % 3 > 0 THEN (ARRAY['sad', 'ok'])[i % 3]::mood END, 'm' || i % 2, nullif(i, 4) / 2.0, (i % 3 || '.' || repeat('0', i + 1))::numeric, i * 1.25, ARRAY['text ' || i % 3], jsonb_build_object('n', i % 2) FROM generate_series(0, 7) i
INSERT INTO rooms SELECT i, 'room ' || i % 6, 'other ' || i FROM generate_series(0, 7) i
INSERT INTO members SELECT p, (p + k * 2) % 9, nullif(p * 9, 18), CASE WHEN k < 2 THEN 'ann' ELSE 'bob' END FROM generate_series(0, 5) p, generate_series(0, 2) k
INSERT INTO messages SELECT i, nullif(i % 7, 5), nullif(i % 11, 9), CASE WHEN i % 13 > 0 THEN 'text ' || i % 4 END, TIMESTAMPTZ '2024-03-30 20:00Z' + i / 2 * INTERVAL '1 hour', TIMESTAMP '2024-03-30 20:00' + i * INTERVAL '1 hour' FROM generate_series(1, 60) i
CREATE USER ann WITH PASSWORD 'password' ROLE 'user'
CREATE USER bob WITH PASSWORD 'password' ROLE 'user'
GRANT SELECT ON people, rooms, members, messages TO ann, bob
EXECUTE AS USER 'ann' (INSERT INTO notes VALUES (1, 1, 'a'), (2, NULL, 'b'), (3, 1, NULL))
EXECUTE AS USER 'bob' (INSERT INTO notes VALUES (1, 2, 'c'))
CREATE POLICY joined ON messages USING (room IN (SELECT room FROM members WHERE who = current_user AND person < 2))

-- The queries with the first word are affected by the next statements. The last ones undo them.
changes
rooms | ALTER TABLE rooms RENAME title TO t; ALTER TABLE rooms RENAME other TO title; ALTER TABLE rooms RENAME t TO other | ALTER TABLE rooms RENAME title TO t; ALTER TABLE rooms RENAME other TO title; ALTER TABLE rooms RENAME t TO other
rooms | ALTER TABLE rooms ADD COLUMN added INT DEFAULT 7 | ALTER TABLE rooms DROP COLUMN added
rooms | ALTER TABLE rooms RENAME TO old; CREATE TABLE rooms (title TEXT, id BIGINT PRIMARY KEY); INSERT INTO rooms VALUES ('new', 1), ('new', 2) | DROP TABLE rooms; ALTER TABLE old RENAME TO rooms
rooms | CREATE NAMESPACE first; CREATE TABLE first.rooms AS SELECT id + 1 AS id, title FROM rooms | DROP NAMESPACE first CASCADE
rooms | REVOKE SELECT ON rooms FROM ann | GRANT SELECT ON rooms TO ann
recent | REVOKE SELECT ON messages FROM ann, bob | GRANT SELECT ON messages TO ann, bob
recent | CREATE OR REPLACE VIEW recent AS SELECT id, room, lower(body) AS body FROM messages WHERE id > 9 | CREATE OR REPLACE VIEW recent AS SELECT id, room, upper(body) AS body FROM messages WHERE id > 20
messages | DROP INDEX by_room | CREATE INDEX by_room ON messages (room, id)
messages | ALTER TABLE messages ENABLE ROW LEVEL SECURITY | ALTER TABLE messages DISABLE ROW LEVEL SECURITY
messages | ALTER TABLE messages ENABLE ROW LEVEL SECURITY; CREATE POLICY odd ON messages USING (id % 2 = 1) | DROP POLICY odd ON messages; ALTER TABLE messages DISABLE ROW LEVEL SECURITY
mood | ALTER TYPE mood RENAME VALUE 'ok' TO 'fine' | ALTER TYPE mood RENAME VALUE 'fine' TO 'ok'

-- The direct executor must accept each of these. A name in braces is a parameter or a literal of
-- that kind. The rows of a query that ends with `;` have a certain order.
queries
SELECT * FROM messages WHERE room = {int} ORDER BY id DESC LIMIT {rows} OFFSET {rows};
SELECT id, left(body, {rows}), at::text FROM messages WHERE room = {int} AND id < {int} + 30 ORDER BY id LIMIT 4;
SELECT m.body, p.name FROM messages m JOIN people p ON p.id = m.author WHERE m.id = {int}
SELECT m.id, p.name, p.mood FROM people p JOIN messages m ON p.id = m.author WHERE m.room = {int} ORDER BY m.id DESC LIMIT {rows};
SELECT m.id, p.id, coalesce(p.name, {text}) FROM messages m LEFT JOIN people p ON p.id = m.author AND p.name <> {text} WHERE m.room = {int}
SELECT count(*), count(body), count(DISTINCT body), sum(author), avg(author), min(body) FROM messages WHERE room = {int}
SELECT r.title, l.* FROM members b JOIN rooms r ON r.id = b.room LEFT JOIN LATERAL (SELECT body, 1 AS one, r.id FROM messages m WHERE m.room = r.id ORDER BY id DESC LIMIT 1) l ON true WHERE b.person = {int}
SELECT b.room, l.id FROM members b, LATERAL (SELECT id FROM messages m WHERE m.room = b.room AND body = {text} ORDER BY id LIMIT 2 OFFSET 1) l WHERE b.person = {int}
SELECT b.room, (SELECT count(*) FROM messages m WHERE m.room = b.room AND m.id > b.seen) FROM members b WHERE b.person = {int}
SELECT r.*, (SELECT json_agg(x) FROM (SELECT id, body, at FROM messages m WHERE m.room = r.id ORDER BY id DESC LIMIT {rows}) x) FROM rooms r WHERE r.id = {int}
SELECT r.id, c.data FROM rooms r LEFT JOIN LATERAL (SELECT coalesce(json_agg(json_build_array(m.id, m.body) ORDER BY m.id DESC), '[]'::json) AS data FROM (SELECT * FROM messages m WHERE m.room = r.id ORDER BY id DESC LIMIT {rows}) m) c ON true WHERE r.id < {int}
SELECT b.room, (SELECT max(at) FROM messages m WHERE m.room = b.room) AS last FROM members b WHERE person = {int} ORDER BY last DESC NULLS LAST, 1 LIMIT 2;
SELECT b.room, EXISTS (SELECT FROM messages m WHERE m.room = b.room AND m.id > b.seen + {int}) FROM members b WHERE person = {int}
SELECT room FROM members b WHERE person = {int} AND NOT EXISTS (SELECT FROM rooms r WHERE r.id = b.room AND title <> 'room 1')
SELECT id FROM messages WHERE room IN (SELECT room FROM members WHERE person = {int}) ORDER BY id DESC LIMIT {rows};
SELECT id, author IN (SELECT room FROM messages WHERE id < {int}), body NOT IN (SELECT body FROM messages n WHERE n.id = m.id + 1) FROM messages m WHERE room = {int}
SELECT b.room, count(m.id), string_agg(m.body, ',' ORDER BY m.id) FILTER (WHERE m.id > 30) FROM members b LEFT JOIN messages m ON m.room = b.room WHERE person = {int} GROUP BY 1 HAVING count(*) > {rows}
SELECT m.id FROM members b JOIN messages m ON m.room = b.room WHERE b.person = {int} ORDER BY m.id DESC LIMIT {rows} OFFSET 1;
SELECT DISTINCT body, author % 2 FROM messages WHERE room IN ({int}, {int}) ORDER BY 1 NULLS FIRST, 2 DESC;
SELECT id, CASE WHEN author <> 0 THEN 10 / author END FROM messages WHERE room = {int} AND author <> 1 AND 7 / (author - 1) >= 0
SELECT id, (SELECT body FROM messages m WHERE m.room = r.id AND m.id < {int} + 5) FROM rooms r
SELECT id FROM messages WHERE ({int}::bigint IS NULL OR room = {int}) AND (id, author) > ({int}, {int}) ORDER BY id LIMIT 5;
SELECT id, body FROM messages WHERE room = ANY ({ints}) AND body LIKE {text} || '%'
SELECT id, at::date, local::timestamptz FROM messages WHERE room = {int} AND at >= {time} AND local < {time}::timestamptz + INTERVAL '1 day'
SELECT id FROM messages WHERE room = {int} AND local BETWEEN {time} AND '2024-04-01'
SELECT id FROM messages WHERE author = {int} AND body <> 'text 1' AND at < '2024-03-31 12:00'::timestamptz + INTERVAL '1 day'
SELECT * FROM people WHERE code = {uuid} OR born = {date}
SELECT id, mood, mark FROM people WHERE mood = {mood} AND mark <> {mark} AND mood <= 'ok'::mood
SELECT id, score * 2, cost + 1 FROM people WHERE price = {int} OR score > {int} OR cost < {int}
SELECT id, doc -> 'n', tags FROM people WHERE lower(name) = lower({name}) OR {text} = ANY (tags)
SELECT price, count(*), sum(cost), array_agg(mood ORDER BY id), max(born) FROM people WHERE id > {int} AND id < 3 GROUP BY price
SELECT n.id, r.title, current_user, now(), current_date FROM notes n LEFT JOIN rooms r ON r.id = n.room ORDER BY n.id;
SELECT id, ts_rank(to_tsvector('simple', body), plainto_tsquery('simple', {text})) AS rank FROM messages WHERE to_tsvector('simple', body) @@ websearch_to_tsquery('simple', {text}) ORDER BY rank DESC, id LIMIT 5;
SELECT r.id, s.n FROM rooms r LEFT JOIN (SELECT room, count(*) AS n FROM messages GROUP BY room) s ON s.room = r.id AND s.n > {rows} WHERE r.id IN ({int}, {int})
SELECT * FROM (SELECT DISTINCT room, n FROM (SELECT room, author % 2, max(id) AS n FROM messages GROUP BY 1, 2) a) b JOIN rooms r ON r.id = b.room AND b.room = {int} WHERE n > 9
SELECT id, tags || {ints}::text[], ({int})::text FROM people WHERE id = ANY ({ints}::bigint[])
SELECT b.room, b.seen, count(m.id) FILTER (WHERE m.id > (b.seen)), r.id, r.title FROM members b JOIN rooms r ON (b.room = r.id) LEFT JOIN messages m ON (r.id = m.room) WHERE b.person = {int} GROUP BY b.room, b.seen, r.id
SELECT id FROM people WHERE score > 0.5 ORDER BY score, id DESC LIMIT {rows};
SELECT id FROM messages WHERE author <> {int} ORDER BY at DESC, id LIMIT {rows} OFFSET {rows};
SELECT room FROM members WHERE who = current_user AND person <= {int}
SELECT * FROM members WHERE who IN ('ann', {text})
SELECT v.body, r.title FROM recent v JOIN rooms r ON r.id = v.room WHERE v.room = {int}
WITH own AS (SELECT room FROM members WHERE person = {int} ORDER BY room LIMIT 2) SELECT r.title, (SELECT (SELECT count(*) FROM messages m WHERE m.room = o.room AND m.author < r.id)) FROM own o JOIN rooms r ON r.id = o.room
