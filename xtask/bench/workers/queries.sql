-- The schema and the statements of queries.py, which reads this file in paragraphs. A paragraph
-- without `line` is part of the schema. These comments apply to their paragraph:
--
--   line     its line in the results; the statements of the paragraph are one execution
--   table    the table of results for this paragraph and the following ones
--   system   Duet or Postgres, if only that system runs it
--   user     the user who runs it, instead of the administrator
--   send     `prepared` once, which is the default; `unnamed`, with a Parse each time; or as `text`
--   values   the parameters, in one such comment for each statement; by default {0}
--
-- {0} is a random person, room or message from 0 to 1999, and {0} to {4} are that person's rooms.
-- A statement with {first} and {last} runs once for each batch of messages.
-- A line break with its indentation is sent as one space.

CREATE TABLE people (id BIGINT PRIMARY KEY, name TEXT NOT NULL);
CREATE TABLE rooms (id BIGINT PRIMARY KEY, title TEXT NOT NULL);
CREATE TABLE members (person BIGINT, room BIGINT, seen BIGINT NOT NULL, PRIMARY KEY (person, room));
CREATE TABLE messages (id BIGINT PRIMARY KEY, room BIGINT NOT NULL, author BIGINT NOT NULL, body
  TEXT NOT NULL);
CREATE INDEX by_room ON messages (room, id);
INSERT INTO people SELECT i, 'person ' || i FROM generate_series(0, 1999) g(i);
INSERT INTO rooms SELECT i, 'room ' || i FROM generate_series(0, 1999) g(i);
INSERT INTO members SELECT i, (i + k) % 2000, 180000 FROM generate_series(0, 1999) a(i),
  generate_series(0, 4) b(k);
INSERT INTO messages SELECT i, i % 2000, i * 7 % 2000, repeat('message ' || i || ' ', 12) FROM
  generate_series({first}, {last}) g(i);

-- system: Duet
CREATE USER ann WITH PASSWORD 'password-of-ann' ROLE 'user';
CREATE USER TABLE own_members (person BIGINT, room BIGINT, seen BIGINT NOT NULL, PRIMARY KEY
  (person, room));
CREATE USER TABLE own_messages (id BIGINT PRIMARY KEY, room BIGINT NOT NULL, author BIGINT NOT NULL,
  body TEXT NOT NULL);
CREATE INDEX own_by_room ON own_messages (room, id);
CREATE TABLE readers (who TEXT, room BIGINT, PRIMARY KEY (who, room));

-- An index serves a comparison with `current_user` only if it has the collation "C". It also
-- serves the ORDER BY only if the statement casts `current_user` to text.
-- system: Postgres
CREATE USER ann WITH PASSWORD 'password-of-ann';
CREATE TABLE own_members (owner TEXT COLLATE "C" DEFAULT current_user, person BIGINT, room BIGINT,
  seen BIGINT NOT NULL, PRIMARY KEY (owner, person, room));
CREATE TABLE own_messages (owner TEXT COLLATE "C" DEFAULT current_user, id BIGINT, room BIGINT NOT
  NULL, author BIGINT NOT NULL, body TEXT NOT NULL, PRIMARY KEY (owner, id));
CREATE INDEX own_by_room ON own_messages (owner, room, id);
CREATE TABLE readers (who TEXT COLLATE "C", room BIGINT, PRIMARY KEY (who, room));
GRANT SELECT, INSERT ON own_members, own_messages TO ann;

-- The policy lets Ann read the five rooms of person 0.
INSERT INTO readers SELECT CASE person WHEN 0 THEN 'ann' ELSE 'person ' || person END, room FROM
  members;
CREATE TABLE guarded_messages (id BIGINT PRIMARY KEY, room BIGINT NOT NULL, author BIGINT NOT NULL,
  body TEXT NOT NULL);
CREATE INDEX guarded_by_room ON guarded_messages (room, id);
INSERT INTO guarded_messages SELECT * FROM messages WHERE id BETWEEN {first} AND {last};
ALTER TABLE guarded_messages ENABLE ROW LEVEL SECURITY;
CREATE POLICY reads ON guarded_messages FOR SELECT USING (room IN (SELECT room FROM readers WHERE
  who = current_user));
GRANT SELECT ON rooms, members, messages, readers, guarded_messages TO ann;

-- user: ann
INSERT INTO own_members (person, room, seen) SELECT * FROM members;
INSERT INTO own_messages (id, room, author, body) SELECT * FROM messages WHERE id BETWEEN {first}
  AND {last};

-- table: server's CPU for a prepared statement, µs
-- line: a row by key
SELECT * FROM messages WHERE id = $1;

-- line: a page of 20
SELECT * FROM messages WHERE room = $1 ORDER BY id DESC LIMIT 20;

-- line: a row with its author
SELECT m.body, p.name FROM messages m JOIN people p ON p.id = m.author WHERE m.id = $1;

-- line: a page with authors
SELECT m.body, p.name FROM messages m JOIN people p ON p.id = m.author WHERE m.room = $1 ORDER BY
  m.id DESC LIMIT 20;

-- line: a room's count
SELECT count(*) FROM messages WHERE room = $1;

-- line: a page with a computed column
SELECT id, left(body, 20) AS start FROM messages WHERE room = $1 ORDER BY id DESC LIMIT 20;

-- line: 5 rooms, each with its last message
SELECT r.title, l.body FROM members b JOIN rooms r ON r.id = b.room LEFT JOIN LATERAL (SELECT body
  FROM messages m WHERE m.room = r.id ORDER BY id DESC LIMIT 1) l ON true WHERE b.person = $1;

-- line: 5 rooms, each with its unread count
SELECT b.room, (SELECT count(*) FROM messages m WHERE m.room = b.room AND m.id > b.seen) FROM
  members b WHERE b.person = $1;

-- line: a room with its page as JSON
SELECT r.title, (SELECT json_agg(x) FROM (SELECT id, body FROM messages m WHERE m.room = r.id ORDER
  BY id DESC LIMIT 20) x) FROM rooms r WHERE r.id = $1;

-- table: server's CPU for a variant, µs
-- line: USER tables, last messages
-- system: Duet
-- user: ann
SELECT r.title, l.body FROM own_members b JOIN rooms r ON r.id = b.room LEFT JOIN LATERAL (SELECT
  body FROM own_messages m WHERE m.room = r.id ORDER BY id DESC LIMIT 1) l ON true WHERE b.person =
  $1;

-- line: USER tables, last messages
-- system: Postgres
-- user: ann
SELECT r.title, l.body FROM own_members b JOIN rooms r ON r.id = b.room LEFT JOIN LATERAL (SELECT
  body FROM own_messages m WHERE m.owner = current_user::text AND m.room = r.id ORDER BY id DESC
  LIMIT 1) l ON true WHERE b.owner = current_user::text AND b.person = $1;

-- line: USER tables, unread counts
-- system: Duet
-- user: ann
SELECT b.room, (SELECT count(*) FROM own_messages m WHERE m.room = b.room AND m.id > b.seen) FROM
  own_members b WHERE b.person = $1;

-- line: USER tables, unread counts
-- system: Postgres
-- user: ann
SELECT b.room, (SELECT count(*) FROM own_messages m WHERE m.owner = current_user::text AND m.room =
  b.room AND m.id > b.seen) FROM own_members b WHERE b.owner = current_user::text AND b.person = $1;

-- line: under a policy, last messages
-- user: ann
-- values: 0
SELECT r.title, l.body FROM members b JOIN rooms r ON r.id = b.room LEFT JOIN LATERAL (SELECT body
  FROM guarded_messages m WHERE m.room = r.id ORDER BY id DESC LIMIT 1) l ON true WHERE b.person =
  $1;

-- line: under a policy, unread counts
-- user: ann
-- values: 0
SELECT b.room, (SELECT count(*) FROM guarded_messages m WHERE m.room = b.room AND m.id > b.seen)
  FROM members b WHERE b.person = $1;

-- Drizzle 0.45.4 with node-postgres 8.23.1 sends this for members.findMany({ where:
-- eq(members.person, person), with: { chat: { with: { messages: { orderBy: desc(messages.id),
-- limit: 1 } } } } }).
-- line: Drizzle, last messages
-- send: unnamed
-- values: 1 1 {0}
select "members"."person", "members"."room", "members"."seen", "members_chat"."data" as "chat" from
  "members" "members" left join lateral (select json_build_array("members_chat"."id",
  "members_chat"."title", "members_chat_messages"."data") as "data" from (select * from "rooms"
  "members_chat" where "members_chat"."id" = "members"."room" limit $1) "members_chat" left join
  lateral (select coalesce(json_agg(json_build_array("members_chat_messages"."id",
  "members_chat_messages"."room", "members_chat_messages"."author", "members_chat_messages"."body")
  order by "members_chat_messages"."id" desc), '[]'::json) as "data" from (select * from "messages"
  "members_chat_messages" where "members_chat_messages"."room" = "members_chat"."id" order by
  "members_chat_messages"."id" desc limit $2) "members_chat_messages") "members_chat_messages" on
  true) "members_chat" on true where "members"."person" = $3;

-- Prisma 6.19.3 with @prisma/adapter-pg sends these for member.findMany({ where: { person },
-- include: { room: { include: { messages: { orderBy: { id: 'desc' }, take: 1 } } } } }). It fetches
-- all messages of the rooms, and applies `take` itself.
-- line: Prisma, last messages (3 statements)
-- send: unnamed
-- values: {0} 0
SELECT "public"."members"."person", "public"."members"."room", "public"."members"."seen" FROM
  "public"."members" WHERE "public"."members"."person" = $1 OFFSET $2;
-- values: {0} {1} {2} {3} {4} 0
SELECT "public"."rooms"."id", "public"."rooms"."title" FROM "public"."rooms" WHERE
  "public"."rooms"."id" IN ($1,$2,$3,$4,$5) OFFSET $6;
-- values: {0} {1} {2} {3} {4} 0
SELECT "public"."messages"."id", "public"."messages"."room", "public"."messages"."author",
  "public"."messages"."body" FROM "public"."messages" WHERE "public"."messages"."room" IN
  ($1,$2,$3,$4,$5) ORDER BY "public"."messages"."id" DESC OFFSET $6;

-- Prisma 6.19.3 with @prisma/adapter-pg sends these for member.findMany({ where: { person },
-- include: { room: { include: { _count: { select: { messages: true } } } } } }). The subquery
-- counts the messages of all rooms.
-- line: Prisma, counts (2 statements)
-- send: unnamed
-- values: {0} 0
SELECT "public"."members"."person", "public"."members"."room", "public"."members"."seen" FROM
  "public"."members" WHERE "public"."members"."person" = $1 OFFSET $2;
-- values: {0} {1} {2} {3} {4} 0
SELECT "public"."rooms"."id", "public"."rooms"."title",
  COALESCE("aggr_selection_0_Message"."_aggr_count_messages", 0) AS "_aggr_count_messages" FROM
  "public"."rooms" LEFT JOIN (SELECT "public"."messages"."room", COUNT(*) AS "_aggr_count_messages"
  FROM "public"."messages" WHERE 1=1 GROUP BY "public"."messages"."room") AS
  "aggr_selection_0_Message" ON ("public"."rooms"."id" = "aggr_selection_0_Message"."room") WHERE
  "public"."rooms"."id" IN ($1,$2,$3,$4,$5) OFFSET $6;

-- Prisma 6.19.3 with @prisma/adapter-pg and the preview feature `relationJoins`, for the same
-- `take`.
-- line: Prisma with joins, last messages
-- send: unnamed
-- values: 1 1 {0}
SELECT "t0"."person", "t0"."room" AS "roomId", "t0"."seen", "Member_room"."__prisma_data__" AS
  "room" FROM "public"."members" AS "t0" LEFT JOIN LATERAL (SELECT JSONB_BUILD_OBJECT('id',
  "t1"."id", 'title', "t1"."title", 'messages', "Room_messages"."__prisma_data__") AS
  "__prisma_data__" FROM "public"."rooms" AS "t1" LEFT JOIN LATERAL (SELECT
  COALESCE(JSONB_AGG("__prisma_data__"), '[]') AS "__prisma_data__" FROM (SELECT
  "t4"."__prisma_data__" FROM (SELECT JSONB_BUILD_OBJECT('id', "t3"."id", 'roomId', "t3"."room",
  'author', "t3"."author", 'body', "t3"."body") AS "__prisma_data__", "t3"."id" FROM (SELECT "t2".*
  FROM "public"."messages" AS "t2" WHERE "t1"."id" = "t2"."room" /* root select */) AS "t3" /* inner
  select */) AS "t4" ORDER BY "t4"."id" DESC LIMIT $1 /* middle select */) AS "t5" /* outer select
  */) AS "Room_messages" ON true WHERE "t0"."room" = "t1"."id" LIMIT $2) AS "Member_room" ON true
  WHERE "t0"."person" = $3;

-- Prisma 6.19.3 with @prisma/adapter-pg and the preview feature `relationJoins`, for the same
-- `_count`.
-- line: Prisma with joins, counts
-- send: unnamed
-- values: 1 {0}
SELECT "t0"."person", "t0"."room" AS "roomId", "t0"."seen", "Member_room"."__prisma_data__" AS
  "room" FROM "public"."members" AS "t0" LEFT JOIN LATERAL (SELECT JSONB_BUILD_OBJECT('id',
  "t1"."id", 'title', "t1"."title", '_count', JSONB_BUILD_OBJECT('messages',
  COALESCE("t2"."_aggr_count_messages", 0))) AS "__prisma_data__" FROM "public"."rooms" AS "t1" LEFT
  JOIN LATERAL (SELECT COUNT(*) AS "_aggr_count_messages" FROM "public"."messages" AS "t3" WHERE
  "t1"."id" = "t3"."room") AS "t2" ON true WHERE "t0"."room" = "t1"."id" LIMIT $1) AS "Member_room"
  ON true WHERE "t0"."person" = $2;

-- Django 5.2.20 with psycopg 3.3.11 sends this for Member.objects.filter(person=person)
-- .select_related("room").annotate(last=Subquery(Message.objects.filter(room=OuterRef("room"))
-- .order_by("-id").values("body")[:1])).
-- line: Django, last messages
-- send: text
SELECT "members"."person", "members"."room", "members"."seen", (SELECT U0."body" AS "body" FROM
  "messages" U0 WHERE U0."room" = ("members"."room") ORDER BY U0."id" DESC LIMIT 1) AS "last",
  "rooms"."id", "rooms"."title" FROM "members" INNER JOIN "rooms" ON ("members"."room" =
  "rooms"."id") WHERE "members"."person" = {0};

-- Django 5.2.20 with psycopg 3.3.11 sends this for Member.objects.filter(person=person)
-- .select_related("room").annotate(unread=Count("room__message",
-- filter=Q(room__message__id__gt=F("seen")))).
-- line: Django, unread counts
-- send: text
SELECT "members"."person", "members"."room", "members"."seen", COUNT("messages"."id") FILTER (WHERE
  "messages"."id" > ("members"."seen")) AS "unread", "rooms"."id", "rooms"."title" FROM "members"
  INNER JOIN "rooms" ON ("members"."room" = "rooms"."id") LEFT OUTER JOIN "messages" ON
  ("rooms"."id" = "messages"."room") WHERE "members"."person" = {0} GROUP BY "members"."person",
  "members"."room", "members"."seen", "rooms"."id";

-- Django 5.2.20 with psycopg 3.3.11 sends this for Message.objects.get(pk=id).
-- line: Django, a row by key
-- send: text
SELECT "messages"."id", "messages"."room", "messages"."author", "messages"."body" FROM "messages"
  WHERE "messages"."id" = {0} LIMIT 21;
