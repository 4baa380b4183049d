-- Limits for a chat that anybody can sign up to. They need its tables and topics.

-- Each question costs a call of the model.
ALTER TOPIC chat.questions SET LIMIT PER USER (messages = 60, per_seconds = 3600);

-- A question has at most 100 kB of text. `ui_message` repeats it, and can have further small files.
-- Users can write no other author, so answers can be longer. NOT VALID keeps earlier questions,
-- but a longer one can no longer be updated.
ALTER TABLE chat.messages ADD CONSTRAINT question_size CHECK (
  author <> 'user' OR (
    octet_length(body) <= 100000 AND octet_length(ui_message::text) <= 300000
    AND length(id) <= 255 AND length(chat_id) <= 255 AND length(attachment::text) <= 2000
  )
) NOT VALID;

-- A deleted question stays in its topic. So all writes of a user, without files, have a limit too.
ALTER SYSTEM SET user_log_bytes_per_hour = 20000000;

-- A user's private chats, with their attachments, can take 100 MB. SHARED tables do not count.
ALTER SYSTEM SET user_max_bytes = 100000000;

-- Topics keep their messages for a week, and dead letters for 30 days.
ALTER TOPIC chat.questions SET RETENTION WITH (retention_seconds = 604800);
ALTER TOPIC chat.dead SET RETENTION WITH (retention_seconds = 2592000);

-- The rest is for rooms.sql.

-- Each mention costs a call of the model.
ALTER TOPIC chat.mentions SET LIMIT PER USER (messages = 60, per_seconds = 3600);

-- A user's limit of bytes does not cover shared tables. So their rows have a size, and a topic that
-- nobody reads counts the new ones.
ALTER TABLE chat.rooms ADD CHECK (length(name) <= 200);
ALTER TABLE chat.members ADD CHECK (length(who) <= 255);
ALTER TABLE chat.posts ADD CHECK (author IS NULL OR length(id) + length(body) <= 10000);
CREATE TOPIC chat.shared_rows WITH (retention_seconds = 60);
ALTER TOPIC chat.shared_rows ADD SOURCE chat.rooms ON INSERT WITH (payload = 'key');
ALTER TOPIC chat.shared_rows ADD SOURCE chat.members ON INSERT WITH (payload = 'key');
ALTER TOPIC chat.shared_rows ADD SOURCE chat.posts ON INSERT WITH (payload = 'key');
ALTER TOPIC chat.shared_rows SET LIMIT PER USER (messages = 1000, per_seconds = 86400);

ALTER TOPIC chat.mentions SET RETENTION WITH (retention_seconds = 604800);
ALTER TOPIC chat.dead_mentions SET RETENTION WITH (retention_seconds = 2592000);
