-- The list of a user's chats, and the jobs that write their titles.

-- The page adds a chat before its first question, with the start of that question as its title.
-- `is_named` is true once the worker or the user has replaced that.
CREATE USER TABLE chat.chats (
  id TEXT PRIMARY KEY CHECK (length(id) <= 255),
  title TEXT NOT NULL CHECK (length(title) <= 100),
  is_named BOOLEAN NOT NULL DEFAULT false,
  updated_at TIMESTAMPTZ NOT NULL DEFAULT now()
);
CREATE INDEX chats_updated_at_id_idx ON chat.chats (updated_at, id);
ALTER TABLE chat.chats ENABLE ROW LEVEL SECURITY;
CREATE POLICY owns ON chat.chats FOR ALL USING (true);

-- Each question starts a job, which does nothing if the chat has its title. Workers get only
-- the id of the question, so they never see the text of a deleted chat.
CREATE TOPIC chat.titles WITH (retention_seconds = 604800);
CREATE TOPIC chat.dead_titles WITH (retention_seconds = 604800);
ALTER TOPIC chat.titles ADD SOURCE chat.messages ON INSERT
  WHERE author = 'user' KEY (chat_id) WITH (payload = 'key', backfill = true);
CREATE CONSUMER GROUP 'titles' ON chat.titles WITH (
  dead_letter = 'chat.dead_titles', max_deliveries = 3, ordered_by_key = true, fair_by = 'user',
  max_in_flight_per_user = 2
);
-- This limit also refuses a question, so keep it above that of chat.questions.
ALTER TOPIC chat.titles SET LIMIT PER USER (messages = 3600, per_seconds = 3600);
