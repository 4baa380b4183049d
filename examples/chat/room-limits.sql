-- What limits.sql and statements.sql are for private chats. Run rooms.sql first.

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

ALLOW STATEMENT create_room AS INSERT INTO chat.rooms (name, owner) VALUES ($1, $2);
ALLOW STATEMENT add_member AS INSERT INTO chat.members (who, room) VALUES ($1, $2);
ALLOW STATEMENT remove_member AS DELETE FROM chat.members WHERE who = $1 AND room = $2;
ALLOW STATEMENT post AS INSERT INTO chat.posts (room, author, body) VALUES ($1, $2, $3);
