-- The tables of a chat with {n} messages, and queries of them. Each query follows the rows that
-- PostgreSQL 15 reads for it with 2,000 and with 20,000 messages: the fewer of those with its own
-- plan, and with one that prefers indexes. Under policies, the queries marked with * read all rows
-- that their best index finds.

CREATE {kind} TABLE users (id INT PRIMARY KEY, name TEXT UNIQUE, is_active BOOLEAN, score FLOAT8, rating REAL)
CREATE {kind} TABLE rooms (id BIGINT PRIMARY KEY, slug TEXT UNIQUE)
CREATE {kind} TABLE members (who INT, room BIGINT, last_read BIGINT, PRIMARY KEY (who, room))
CREATE {kind} TABLE messages (id BIGINT PRIMARY KEY, room BIGINT NOT NULL, sender INT, recipient INT, tenant INT, state TEXT, at BIGINT, body TEXT)
INSERT INTO users SELECT i, 'user ' || i, i % 9 <> 0, (i * 37 % ({n} / 10)) / 8.0, i / 10.0 FROM generate_series(0, {n} / 10 - 1) i
INSERT INTO rooms SELECT i, 'room ' || i FROM generate_series(0, 50) i
INSERT INTO members SELECT w, (w + r * 7) % 50, {n} - 150 FROM generate_series(0, 19) w, generate_series(0, 4) r
INSERT INTO messages SELECT i, i % 50, i % ({n} / 10), (i * 7 + 3) % ({n} / 10), i % 4, CASE WHEN i % 7 = 0 THEN 'draft' ELSE 'sent' END, CASE WHEN i > 5 THEN i / 3 END, 'text ' || i % 11 FROM generate_series(1, {n}) i
CREATE INDEX ON messages (room, id)
CREATE INDEX ON messages (room, at, id)
CREATE INDEX ON messages (at, id)
CREATE INDEX ON messages (sender)
CREATE INDEX ON messages (recipient)
CREATE INDEX ON messages (tenant)
CREATE INDEX ON messages (state)
CREATE INDEX ON users (score)
CREATE INDEX ON users (rating DESC)
CREATE INDEX ON users (upper(name))

-- The last messages of some rooms.
10 20020 SELECT r.id, l.body FROM rooms r LEFT JOIN LATERAL (SELECT body FROM messages m WHERE m.room = r.id ORDER BY m.id DESC LIMIT 1) l ON true WHERE r.id > 45 ORDER BY 1
102 102 SELECT r.id, (SELECT m.id FROM messages m WHERE m.room = r.id ORDER BY m.at DESC, m.id DESC LIMIT 1) FROM rooms r ORDER BY 1
35 680 SELECT b.room, l.id, l.name FROM members b, LATERAL (SELECT m.id, u.name FROM messages m JOIN users u ON u.id = m.sender WHERE m.room = b.room ORDER BY m.id DESC LIMIT 3) l WHERE b.who = 5 ORDER BY 1, 2
25 20 * SELECT b.room, l.id FROM members b, LATERAL (SELECT id FROM messages m WHERE m.room = b.room AND state = 'sent' ORDER BY id DESC LIMIT 2 OFFSET 1) l WHERE b.who = 5 ORDER BY 1, 2
10 200 SELECT r.id, l.id FROM rooms r LEFT JOIN LATERAL (SELECT id FROM messages m WHERE m.room = r.id ORDER BY id DESC LIMIT 1) l ON true ORDER BY r.id LIMIT 5
10 10 SELECT r.id, (SELECT max(at) FROM messages m WHERE m.room = r.id) FROM rooms r WHERE r.id < 5 ORDER BY 1
100 100 SELECT b.room, (SELECT min(id) FROM messages m WHERE m.room = b.room AND m.id > b.last_read - 1000) FROM members b WHERE who = 5 ORDER BY 1
510 1000 SELECT m.id, (SELECT p.id FROM messages p WHERE p.room = m.room AND p.id < m.id ORDER BY p.id DESC LIMIT 1) FROM messages m WHERE m.room = 3 AND m.id > {n} - 500 ORDER BY 1
10 10 SELECT b.room, (SELECT max(at) FROM messages m WHERE m.room = b.room AND m.at < b.last_read / 3) FROM members b WHERE who = 5 ORDER BY 1

-- Unread messages.
20 20 SELECT b.room, (SELECT count(*) FROM messages m WHERE m.room = b.room AND m.id > b.last_read) FROM members b WHERE who = 5 ORDER BY 1
20 20 SELECT b.room, count(m.id) FROM members b LEFT JOIN messages m ON m.room = b.room AND m.id > b.last_read WHERE who = 5 GROUP BY 1 ORDER BY 1
20 20 SELECT count(*) FROM messages m JOIN members b ON m.room = b.room AND m.id > b.last_read WHERE who = 5 AND m.state = 'sent'
4 4 SELECT id FROM messages WHERE room = 5 AND id > (SELECT last_read FROM members WHERE who = 5 AND room = 5) ORDER BY 1

-- The newest messages.
40 40 SELECT m.id, u.name FROM messages m JOIN users u ON u.id = m.sender ORDER BY m.id DESC LIMIT 20
60 60 SELECT m.id, upper(u.name), r.slug FROM users u JOIN messages m ON u.id = m.sender JOIN rooms r ON r.id = m.room ORDER BY m.at DESC, m.id DESC LIMIT 20
48 48 SELECT m.id, u.name FROM messages m JOIN users u ON u.id = m.sender WHERE u.is_active ORDER BY m.id DESC LIMIT 20
44 1269 SELECT m.id + 0, u.name FROM messages m LEFT JOIN users u ON u.id = m.sender WHERE m.room = 7 ORDER BY m.id DESC LIMIT 20 OFFSET 5
41 995 SELECT m.id FROM messages m JOIN rooms r ON r.id = m.room WHERE r.slug = 'room 7' ORDER BY m.id DESC LIMIT 20
196 196 SELECT id FROM messages WHERE room IN (SELECT room FROM members WHERE who = 5) ORDER BY id DESC LIMIT 20
120 304 SELECT id FROM messages WHERE room IN (1, 2, 3) ORDER BY at DESC, id DESC LIMIT 20
11 493 SELECT id FROM messages WHERE room = (SELECT id FROM rooms WHERE slug = 'room 9') ORDER BY id DESC LIMIT 10
40 23 * SELECT id FROM messages WHERE room = 5 AND state = 'sent' ORDER BY id DESC LIMIT 20
45 49 SELECT id FROM messages WHERE body = 'text 3' ORDER BY at DESC, id DESC LIMIT 5

-- Pages and extremes.
20 20 SELECT id FROM messages WHERE (at, id) < (500, 1501) ORDER BY at DESC, id DESC LIMIT 20
10 10 SELECT id FROM messages WHERE room = 1 AND (at, id) >= (100, 301) ORDER BY at, id LIMIT 10
14 14 SELECT id FROM messages WHERE (at, id) > (100, 301) AND (at, id) <= (105, 315) ORDER BY 1
38 38 SELECT id FROM messages WHERE tenant = 2 AND id < 1000 ORDER BY id DESC LIMIT 10
1 1 SELECT max(id) FROM messages
2 2 SELECT min(at), max(at) FROM messages WHERE room = 3
2 2 SELECT (SELECT id FROM messages ORDER BY id LIMIT 1), (SELECT id FROM messages ORDER BY id DESC LIMIT 1)

-- Floats.
10 10 SELECT id FROM users ORDER BY score DESC LIMIT 10
8 8 SELECT id FROM users WHERE score > {n} / 80 - 1.1 ORDER BY 1
1 1 SELECT max(score) FROM users
2 2 SELECT min(score), max(score) FROM users
8 8 SELECT id FROM users WHERE rating < 0.7 ORDER BY 1
6 6 SELECT id FROM users ORDER BY rating, id LIMIT 5

-- An index has only the first terms of the order.
21 21 SELECT id FROM messages ORDER BY at DESC, id LIMIT 20
44 44 SELECT m.id, u.name FROM messages m JOIN users u ON u.id = m.sender ORDER BY m.at, m.body, m.id DESC LIMIT 10 OFFSET 10
15 15 SELECT r.id, (SELECT m.id FROM messages m WHERE m.room = r.id ORDER BY m.at DESC, m.id LIMIT 1) FROM rooms r WHERE r.id < 5 ORDER BY 1

-- Joins with a UNION ALL, by an expression, and with a materialized query.
25 26 SELECT body FROM messages WHERE id IN (SELECT id FROM messages WHERE sender = 50 UNION ALL SELECT last_read FROM members WHERE who = 5) ORDER BY id
7 7 SELECT m.id FROM messages m JOIN (SELECT 7 AS id UNION ALL SELECT id FROM rooms WHERE id < 3) k USING (id) ORDER BY 1
2 2 SELECT u.id FROM (VALUES ('User 7'), ('user 8')) v (name) JOIN users u ON upper(u.name) = upper(v.name) ORDER BY 1
4 4 SELECT r.id, u.id FROM rooms r LEFT JOIN users u ON upper(u.name) = replace(upper(r.slug), 'ROOM', 'USER') WHERE r.id IN (1, 2) ORDER BY 1
205 201 WITH own AS MATERIALIZED (SELECT room FROM members WHERE who = 5) SELECT m.id FROM messages m JOIN own USING (room) ORDER BY m.id DESC LIMIT 20
40 40 WITH page AS MATERIALIZED (SELECT id, sender FROM messages ORDER BY id DESC LIMIT 20) SELECT p.id, u.name FROM page p JOIN users u ON u.id = p.sender ORDER BY 1

-- Several indexes.
20 20 SELECT id FROM messages WHERE sender = 50 OR recipient = 50 ORDER BY 1
10 10 SELECT id FROM messages WHERE sender = 50 AND state = 'sent' ORDER BY 1
10 10 SELECT id FROM messages WHERE sender = 50 AND state = 'sent' AND tenant = 2 ORDER BY id DESC LIMIT 20
10 10 SELECT id FROM messages WHERE (sender = 50 AND recipient = 353 % ({n} / 10)) OR (sender = 353 % ({n} / 10) AND recipient = 50) ORDER BY id DESC LIMIT 20
21 21 SELECT m.id FROM users u JOIN messages m ON m.sender = u.id OR m.recipient = u.id WHERE u.name = 'user 50' ORDER BY 1

-- Many keys.
2000 1001 SELECT count(*), sum(at) FROM messages WHERE id = ANY ('{keys}')
500 5000 SELECT count(*), max(body) FROM messages WHERE tenant = 1
1100 1100 SELECT count(*), sum(at) FROM generate_series(1, 1100) k JOIN messages m ON m.id = k

-- The first row.
1 1 SELECT EXISTS (SELECT FROM messages WHERE state = 'sent')
3 3 SELECT EXISTS (SELECT FROM messages WHERE body = 'text 3')
102 102 SELECT id FROM rooms r WHERE EXISTS (SELECT FROM messages m WHERE m.room = r.id) ORDER BY 1
20 20 SELECT id FROM rooms r WHERE r.id > 40 AND NOT EXISTS (SELECT FROM messages m WHERE m.room = r.id AND m.body <> 'text 3') ORDER BY 1
10 100 SELECT b.room, EXISTS (SELECT FROM messages m WHERE m.room = b.room AND m.id > b.last_read - 1000) FROM members b WHERE who = 5 ORDER BY 1
1 1 SELECT 1 FROM messages WHERE tenant = 3 LIMIT 1

-- Writes.
10 10 UPDATE messages SET body = 'read' WHERE sender = 50 AND state = 'sent' RETURNING id
20 20 UPDATE messages SET body = 'read' WHERE sender = 50 OR recipient = 50 RETURNING id
10 10 DELETE FROM messages WHERE (at, id) < (5, 16) RETURNING id
20 20 DELETE FROM messages WHERE ctid IN (SELECT ctid FROM messages WHERE state = 'draft' LIMIT 10) RETURNING id
