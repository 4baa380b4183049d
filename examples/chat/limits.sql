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
