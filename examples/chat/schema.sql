-- The tables and the topic of a chat.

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
  error TEXT,
  -- The whole message of the AI SDK, of which `body` has the text. Plain text does not need it.
  ui_message JSON,
  -- JSON accepts values that JSONB refuses, such as "\u0000". A user who stored one would make
  -- every query fail that converts the column.
  CONSTRAINT question_json
    CHECK (author <> 'user' OR ui_message IS NULL OR ui_message::jsonb IS NOT NULL)
);
-- These find the rows of a chat, the answer to a question, and the turns before or after one.
CREATE INDEX messages_chat_id_idx ON chat.messages (chat_id);
CREATE INDEX messages_reply_to_chat_id_idx ON chat.messages (reply_to, chat_id);
CREATE INDEX messages_chat_id_coalesce_reply_to_idx
  ON chat.messages (chat_id, coalesce(reply_to, id), reply_to NULLS FIRST);

-- Users write only questions, so nobody can forge an answer. They may delete any of their rows.
ALTER TABLE chat.messages ENABLE ROW LEVEL SECURITY;
CREATE POLICY reads ON chat.messages FOR SELECT USING (true);
CREATE POLICY deletes ON chat.messages FOR DELETE USING (true);
CREATE POLICY asks ON chat.messages FOR ALL
  USING (author = 'user' AND reply_to IS NULL AND error IS NULL);

-- The parts of the answers that are being written. They stay in memory, and bypass the log.
CREATE STREAM TABLE chat.tokens (
  question TEXT, attempt TEXT, n INT, text TEXT, chunks TEXT, PRIMARY KEY (question, attempt, n)
) WITH (TTL_SECONDS = 300, durable = false);
ALTER TABLE chat.tokens ENABLE ROW LEVEL SECURITY;
CREATE POLICY reads ON chat.tokens FOR SELECT USING (true);

-- The agent's tool writes this table, once the user has approved. Users can only read it.
CREATE USER TABLE chat.todos (id TEXT PRIMARY KEY DEFAULT ULID(), title TEXT NOT NULL);
ALTER TABLE chat.todos ENABLE ROW LEVEL SECURITY;
CREATE POLICY reads ON chat.todos FOR SELECT USING (true);

CREATE TOPIC chat.questions;
CREATE TOPIC chat.dead;
ALTER TOPIC chat.questions ADD SOURCE chat.messages ON INSERT
  WHERE author = 'user' KEY (chat_id);
-- With `user_signals`, users can send approvals to the jobs of their own questions, and cancel them.
CREATE CONSUMER GROUP 'agent' ON chat.questions WITH (
  dead_letter = 'chat.dead', max_deliveries = 3, ordered_by_key = true, fair_by = 'user',
  user_signals = true
);
