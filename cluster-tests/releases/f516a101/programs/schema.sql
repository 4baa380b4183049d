CREATE NAMESPACE desk;
CREATE USER alice WITH PASSWORD 'correct horse 9';
CREATE USER bob WITH PASSWORD 'correct horse 9';
CREATE USER worker WITH PASSWORD 'correct horse 9' ROLE service;

CREATE USER TABLE desk.messages (
  id TEXT PRIMARY KEY DEFAULT ULID(), chat_id TEXT NOT NULL, author TEXT NOT NULL,
  body TEXT NOT NULL, reply_to TEXT, attachment FILE, stopped BOOLEAN NOT NULL DEFAULT false,
  error TEXT, ui_message JSON);
CREATE STREAM TABLE desk.tokens (
  question TEXT, attempt TEXT, n INT, text TEXT, chunks TEXT, room TEXT,
  PRIMARY KEY (question, attempt, n)
) WITH (TTL_SECONDS = 600, durable = false);
CREATE TOPIC desk.questions;
ALTER TOPIC desk.questions ADD SOURCE IF NOT EXISTS desk.messages ON INSERT
  WHERE author = 'user' KEY (chat_id);
CREATE CONSUMER GROUP 'agent' ON desk.questions
  WITH (max_deliveries = 1, ordered_by_key = true, user_signals = true);

CREATE TABLE desk.posts (id TEXT PRIMARY KEY, room TEXT NOT NULL);
ALTER TABLE desk.posts ENABLE ROW LEVEL SECURITY;
CREATE POLICY own_room ON desk.posts USING (room = current_user);
GRANT SELECT, INSERT ON desk.posts TO PUBLIC;
INSERT INTO desk.posts VALUES ('secret', 'board');
CREATE TOPIC desk.posted;
ALTER TOPIC desk.posted ADD SOURCE desk.posts ON INSERT;
ALTER TOPIC desk.posted SET LIMIT PER USER (messages = 1, per_seconds = 3600);
CREATE CONSUMER GROUP 'agent' ON desk.posted WITH (max_deliveries = 1);
