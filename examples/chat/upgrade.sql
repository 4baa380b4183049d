-- Turns the tables of an earlier release into those of schema.sql. You can run this file again.

ALTER TABLE chat.messages ADD COLUMN IF NOT EXISTS ui_message JSON;
-- NOT VALID keeps earlier questions.
ALTER TABLE chat.messages DROP CONSTRAINT IF EXISTS question_json;
ALTER TABLE chat.messages ADD CONSTRAINT question_json
  CHECK (author <> 'user' OR ui_message IS NULL OR ui_message::jsonb IS NOT NULL) NOT VALID;

CREATE INDEX IF NOT EXISTS messages_chat_id_idx ON chat.messages (chat_id);
CREATE INDEX IF NOT EXISTS messages_reply_to_chat_id_idx ON chat.messages (reply_to, chat_id);
CREATE INDEX IF NOT EXISTS messages_chat_id_coalesce_reply_to_idx
  ON chat.messages (chat_id, coalesce(reply_to, id), reply_to NULLS FIRST);

ALTER TABLE chat.messages ENABLE ROW LEVEL SECURITY;
DROP POLICY IF EXISTS reads ON chat.messages;
CREATE POLICY reads ON chat.messages FOR SELECT USING (true);
DROP POLICY IF EXISTS deletes ON chat.messages;
CREATE POLICY deletes ON chat.messages FOR DELETE USING (true);
DROP POLICY IF EXISTS asks ON chat.messages;
CREATE POLICY asks ON chat.messages FOR ALL
  USING (author = 'user' AND reply_to IS NULL AND error IS NULL);

-- `durable` cannot be altered, so these four statements replace an earlier table.
DROP TABLE IF EXISTS chat.tokens;
CREATE STREAM TABLE chat.tokens (
  question TEXT, attempt TEXT, n INT, text TEXT, chunks TEXT, PRIMARY KEY (question, attempt, n)
) WITH (TTL_SECONDS = 300, durable = false);
ALTER TABLE chat.tokens ENABLE ROW LEVEL SECURITY;
CREATE POLICY reads ON chat.tokens FOR SELECT USING (true);

CREATE USER TABLE IF NOT EXISTS chat.todos (
  id TEXT PRIMARY KEY DEFAULT ULID(), title TEXT NOT NULL
);
ALTER TABLE chat.todos ENABLE ROW LEVEL SECURITY;
DROP POLICY IF EXISTS reads ON chat.todos;
CREATE POLICY reads ON chat.todos FOR SELECT USING (true);

ALTER CONSUMER GROUP 'agent' ON chat.questions WITH (user_signals = true);
