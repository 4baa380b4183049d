CREATE NAMESPACE chat;

-- Each user sees only their own rows. An answer names its question in `reply_to`.
CREATE USER TABLE chat.messages (
  id TEXT PRIMARY KEY DEFAULT ULID(),
  chat_id TEXT NOT NULL,
  author TEXT NOT NULL,
  body TEXT NOT NULL,
  reply_to TEXT,
  attachment FILE,
  stopped BOOLEAN NOT NULL DEFAULT false,
  error TEXT
);
-- These find the rows of a chat, the answer to a question, and the turns before or after one.
CREATE INDEX ON chat.messages (chat_id);
CREATE INDEX ON chat.messages (reply_to, chat_id);
CREATE INDEX ON chat.messages (chat_id, coalesce(reply_to, id), reply_to NULLS FIRST);

-- Users write only questions, so nobody can forge an answer. They may delete any of their rows.
ALTER TABLE chat.messages ENABLE ROW LEVEL SECURITY;
CREATE POLICY reads ON chat.messages FOR SELECT USING (true);
CREATE POLICY deletes ON chat.messages FOR DELETE USING (true);
CREATE POLICY asks ON chat.messages FOR ALL
  USING (author = 'user' AND reply_to IS NULL AND error IS NULL);

-- The parts of the answers that are being written. They stay in memory, and bypass the log.
-- `durable` cannot be altered, so these four statements also replace an earlier table.
DROP TABLE IF EXISTS chat.tokens;
CREATE STREAM TABLE chat.tokens (
  question TEXT, attempt TEXT, n INT, text TEXT, PRIMARY KEY (question, attempt, n)
) WITH (TTL_SECONDS = 300, durable = false);
ALTER TABLE chat.tokens ENABLE ROW LEVEL SECURITY;
CREATE POLICY reads ON chat.tokens FOR SELECT USING (true);

CREATE TOPIC chat.questions;
CREATE TOPIC chat.dead;
ALTER TOPIC chat.questions ADD SOURCE chat.messages ON INSERT WHERE author = 'user' KEY (chat_id);
CREATE CONSUMER GROUP 'agent' ON chat.questions
  WITH (dead_letter = 'chat.dead', max_deliveries = 3, ordered_by_key = true, fair_by = 'user');
