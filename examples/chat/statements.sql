-- The only statements that users may run. You can run this file again.

-- The transport of `useChat` reads a chat.
ALLOW STATEMENT whole_chat AS SELECT * FROM chat.messages WHERE chat_id = $1 ORDER BY id;
ALLOW STATEMENT one_message AS SELECT * FROM chat.messages WHERE chat_id = $1 AND id = $2;
ALLOW STATEMENT last_questions AS
  SELECT * FROM chat.messages WHERE chat_id = $1 AND reply_to IS NULL ORDER BY id DESC LIMIT $2;
ALLOW STATEMENT answers AS
  SELECT * FROM chat.messages WHERE chat_id = $1 AND reply_to IN ($2) ORDER BY id DESC LIMIT $3;
ALLOW STATEMENT tokens AS SELECT * FROM chat.tokens WHERE question = $1;

-- It asks, with or without an upload and further parts.
ALLOW STATEMENT ask AS
  INSERT INTO chat.messages (chat_id, author, body, attachment)
  VALUES ($1, 'user', $2, $3) RETURNING id;
ALLOW STATEMENT ask_with_parts AS
  INSERT INTO chat.messages (chat_id, author, body, attachment, ui_message)
  VALUES ($1, 'user', $2, $3, $4) RETURNING id;
ALLOW STATEMENT upload AS
  INSERT INTO chat.messages (chat_id, author, body, attachment)
  VALUES ($1, 'user', $2, FILE('file')) RETURNING id;
ALLOW STATEMENT upload_with_parts AS
  INSERT INTO chat.messages (chat_id, author, body, attachment, ui_message)
  VALUES ($1, 'user', $2, FILE('file'), $4) RETURNING id;

-- It replaces a question and what follows it.
ALLOW STATEMENT edit AS
  WITH gone AS (DELETE FROM chat.messages WHERE chat_id = $1 AND coalesce(reply_to, id) >= $5)
  INSERT INTO chat.messages (chat_id, author, body, attachment)
  VALUES ($1, 'user', $2, $3) RETURNING id;
ALLOW STATEMENT edit_with_parts AS
  WITH gone AS (DELETE FROM chat.messages WHERE chat_id = $1 AND coalesce(reply_to, id) >= $5)
  INSERT INTO chat.messages (chat_id, author, body, attachment, ui_message)
  VALUES ($1, 'user', $2, $3, $4) RETURNING id;
ALLOW STATEMENT remove_edited AS DELETE FROM chat.messages
  WHERE chat_id = $1 AND coalesce(reply_to, id) >= $2 AND coalesce(reply_to, id) < $3;

-- It watches, approves and stops jobs. A user can name only themselves.
ALLOW STATEMENT own_name AS SELECT current_user AS name;
ALLOW STATEMENT jobs AS SHOW JOBS chat.questions KEY $1 FOR USER $2;
ALLOW STATEMENT approve AS SIGNAL chat.questions KEY $1 NAME $2 VALUE $3 FOR USER $4;
ALLOW STATEMENT cancel AS CANCEL chat.questions KEY $1 FOR USER $2;
ALLOW STATEMENT mark_stopped AS UPDATE chat.messages SET stopped = true WHERE id IN ($1);

-- The page lists, searches and changes chats, with the statements of page/chats.ts.
ALLOW STATEMENT list_chats AS
  SELECT id, title FROM chat.chats ORDER BY updated_at DESC, id DESC LIMIT $1;
ALLOW STATEMENT search_chats AS
  SELECT id, title FROM chat.chats
  WHERE strpos(lower(title), lower($2)) > 0
    OR id IN (SELECT chat_id FROM chat.messages WHERE strpos(lower(body), lower($2)) > 0)
  ORDER BY updated_at DESC, id DESC LIMIT $1;
ALLOW STATEMENT touch_chat AS
  INSERT INTO chat.chats (id, title) VALUES ($1, left($2, 100))
  ON CONFLICT (id) DO UPDATE SET updated_at = now();
ALLOW STATEMENT rename_chat AS UPDATE chat.chats SET title = $2, is_named = true WHERE id = $1;
ALLOW STATEMENT delete_messages AS DELETE FROM chat.messages WHERE chat_id = $1;
ALLOW STATEMENT delete_chat AS DELETE FROM chat.chats WHERE id = $1;
ALLOW STATEMENT earlier_question AS
  SELECT id FROM chat.messages WHERE chat_id = $1 AND reply_to IS NULL AND id < $2
  ORDER BY id DESC LIMIT 1;

ALTER SYSTEM SET user_statements = 'listed';

-- The rest is for rooms.sql.
ALLOW STATEMENT create_room AS INSERT INTO chat.rooms (name, owner) VALUES ($1, $2);
ALLOW STATEMENT add_member AS INSERT INTO chat.members (who, room) VALUES ($1, $2);
ALLOW STATEMENT remove_member AS DELETE FROM chat.members WHERE who = $1 AND room = $2;
ALLOW STATEMENT post AS INSERT INTO chat.posts (room, author, body) VALUES ($1, $2, $3);
