-- The tables and the topic of a chat. Running this file again upgrades those of an earlier release.

CREATE NAMESPACE IF NOT EXISTS chat;

-- Each user sees only their own rows. An answer names its question in `reply_to`.
CREATE USER TABLE IF NOT EXISTS chat.messages (
  id TEXT PRIMARY KEY DEFAULT ULID(),
  chat_id TEXT NOT NULL,
  author TEXT NOT NULL,
  body TEXT NOT NULL,
  reply_to TEXT,
  attachment FILE,
  stopped BOOLEAN NOT NULL DEFAULT false,
  error TEXT
);
-- The whole message of the AI SDK, of which `body` has the text. Plain text does not need it.
ALTER TABLE chat.messages ADD COLUMN IF NOT EXISTS ui_message JSON;
-- These find the rows of a chat, the answer to a question, and the turns before or after one.
CREATE INDEX IF NOT EXISTS messages_chat_id_idx ON chat.messages (chat_id);
CREATE INDEX IF NOT EXISTS messages_reply_to_chat_id_idx ON chat.messages (reply_to, chat_id);
CREATE INDEX IF NOT EXISTS messages_chat_id_coalesce_reply_to_idx
  ON chat.messages (chat_id, coalesce(reply_to, id), reply_to NULLS FIRST);

-- Users write only questions, so nobody can forge an answer. They may delete any of their rows.
ALTER TABLE chat.messages ENABLE ROW LEVEL SECURITY;
DROP POLICY IF EXISTS reads ON chat.messages;
CREATE POLICY reads ON chat.messages FOR SELECT USING (true);
DROP POLICY IF EXISTS deletes ON chat.messages;
CREATE POLICY deletes ON chat.messages FOR DELETE USING (true);
DROP POLICY IF EXISTS asks ON chat.messages;
CREATE POLICY asks ON chat.messages FOR ALL
  USING (author = 'user' AND reply_to IS NULL AND error IS NULL);

-- The parts of the answers that are being written. They stay in memory, and bypass the log.
-- `durable` cannot be altered, so these four statements replace an earlier table.
DROP TABLE IF EXISTS chat.tokens;
CREATE STREAM TABLE chat.tokens (
  question TEXT, attempt TEXT, n INT, text TEXT, chunks TEXT, PRIMARY KEY (question, attempt, n)
) WITH (TTL_SECONDS = 300, durable = false);
ALTER TABLE chat.tokens ENABLE ROW LEVEL SECURITY;
CREATE POLICY reads ON chat.tokens FOR SELECT USING (true);

-- The agent's tool writes this table, once the user has approved. Users can only read it.
CREATE USER TABLE IF NOT EXISTS chat.todos (
  id TEXT PRIMARY KEY DEFAULT ULID(), title TEXT NOT NULL
);
ALTER TABLE chat.todos ENABLE ROW LEVEL SECURITY;
DROP POLICY IF EXISTS reads ON chat.todos;
CREATE POLICY reads ON chat.todos FOR SELECT USING (true);

CREATE TOPIC IF NOT EXISTS chat.questions;
CREATE TOPIC IF NOT EXISTS chat.dead;
ALTER TOPIC chat.questions ADD SOURCE IF NOT EXISTS chat.messages ON INSERT
  WHERE author = 'user' KEY (chat_id);
CREATE CONSUMER GROUP IF NOT EXISTS 'agent' ON chat.questions
  WITH (dead_letter = 'chat.dead', max_deliveries = 3, ordered_by_key = true, fair_by = 'user');
-- Users can send approvals to the jobs of their own questions, and cancel them.
ALTER CONSUMER GROUP 'agent' ON chat.questions WITH (user_signals = true);
