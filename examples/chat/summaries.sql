-- The table for the agent's option `summarize`. Run schema.sql first. You can run this file again.

-- A summary belongs to the user who has asked, also beside a SHARED table of messages. It covers
-- the exchanges from `since` to `through`, and is deleted with the last of them.
CREATE USER TABLE IF NOT EXISTS chat.summaries (
  chat_id TEXT PRIMARY KEY,
  since TEXT NOT NULL,
  through TEXT NOT NULL REFERENCES chat.messages ON DELETE CASCADE,
  digest TEXT NOT NULL,
  body TEXT NOT NULL
);

-- Only the worker writes it.
ALTER TABLE chat.summaries ENABLE ROW LEVEL SECURITY;
DROP POLICY IF EXISTS reads ON chat.summaries;
CREATE POLICY reads ON chat.summaries FOR SELECT USING (true);
