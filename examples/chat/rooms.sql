-- Rooms that several users share. Run schema.sql first.

CREATE TABLE chat.rooms (name TEXT PRIMARY KEY, owner TEXT NOT NULL);
CREATE INDEX ON chat.rooms (owner);
ALTER TABLE chat.rooms ENABLE ROW LEVEL SECURITY;
CREATE POLICY owns ON chat.rooms FOR ALL USING (owner = current_user);
GRANT SELECT, INSERT ON chat.rooms TO ROLE user;

-- The key finds the rooms of a user, which the policies ask for. The index finds a room's members.
CREATE TABLE chat.members (who TEXT, room TEXT, PRIMARY KEY (who, room));
CREATE INDEX ON chat.members (room);
ALTER TABLE chat.members ENABLE ROW LEVEL SECURITY;
-- A subquery on the policy's own table sees all rows. An owner who has left still sees the members.
CREATE POLICY reads ON chat.members FOR SELECT USING (
  room IN (SELECT room FROM chat.members WHERE who = current_user)
  OR room IN (SELECT name FROM chat.rooms WHERE owner = current_user)
);
CREATE POLICY adds ON chat.members FOR INSERT
  WITH CHECK (room IN (SELECT name FROM chat.rooms WHERE owner = current_user));
CREATE POLICY removes ON chat.members FOR DELETE
  USING (who = current_user OR room IN (SELECT name FROM chat.rooms WHERE owner = current_user));
GRANT SELECT, INSERT, DELETE ON chat.members TO ROLE user;

-- The agent's posts have no author, so no user's name can stand for it. The id of an answer is that
-- of its question with '-answer', which users cannot take. Nobody is granted UPDATE or DELETE.
-- Users can choose an id, so posts are ordered by `at`, which the policy fixes.
CREATE TABLE chat.posts (
  room TEXT,
  at TIMESTAMPTZ DEFAULT now(),
  id TEXT NOT NULL UNIQUE DEFAULT ULID(),
  author TEXT,
  body TEXT NOT NULL,
  reply_to TEXT,
  error TEXT,
  PRIMARY KEY (room, at, id)
);
ALTER TABLE chat.posts ENABLE ROW LEVEL SECURITY;
CREATE POLICY reads ON chat.posts FOR SELECT
  USING (room IN (SELECT room FROM chat.members WHERE who = current_user));
CREATE POLICY posts ON chat.posts FOR INSERT WITH CHECK (
  author = current_user AND reply_to IS NULL AND error IS NULL AND id NOT LIKE '%-answer'
  AND at = now() AND room IN (SELECT room FROM chat.members WHERE who = current_user)
);
GRANT SELECT, INSERT ON chat.posts TO ROLE user;

-- Anybody can take the name of a deleted room, and must not inherit its members and posts.
ALTER TABLE chat.members ADD FOREIGN KEY (room) REFERENCES chat.rooms ON DELETE CASCADE;
ALTER TABLE chat.posts ADD FOREIGN KEY (room) REFERENCES chat.rooms ON DELETE CASCADE;

-- The parts of the answers that are being written. Only the worker writes them.
-- They stay in memory.
CREATE TABLE chat.post_tokens (
  room TEXT, question TEXT, attempt TEXT, n INT, text TEXT, PRIMARY KEY (room, question, attempt, n)
) WITH (TTL_SECONDS = 300, durable = false);
ALTER TABLE chat.post_tokens ENABLE ROW LEVEL SECURITY;
CREATE POLICY reads ON chat.post_tokens FOR SELECT
  USING (room IN (SELECT room FROM chat.members WHERE who = current_user));
GRANT SELECT ON chat.post_tokens TO ROLE user;

CREATE TOPIC chat.mentions;
CREATE TOPIC chat.dead_mentions;
ALTER TOPIC chat.mentions ADD SOURCE chat.posts ON INSERT
  WHERE author IS NOT NULL AND body LIKE '%@agent%' KEY (room);
CREATE CONSUMER GROUP 'agent' ON chat.mentions WITH (
  dead_letter = 'chat.dead_mentions', max_deliveries = 3, ordered_by_key = true, fair_by = 'key'
);
