CREATE NAMESPACE chat;
CREATE USER alice WITH PASSWORD 'correct horse 9';
CREATE USER worker WITH PASSWORD 'correct horse 9' ROLE service;
CREATE TABLE chat.accounts (id INT PRIMARY KEY, name TEXT NOT NULL UNIQUE, cents BIGINT DEFAULT 0);
CREATE USER TABLE chat.messages (
  id TEXT PRIMARY KEY DEFAULT ULID(), chat_id TEXT NOT NULL, author TEXT NOT NULL,
  body TEXT NOT NULL, reply_to TEXT, attachment FILE, stopped BOOLEAN NOT NULL DEFAULT false,
  error TEXT);
CREATE STREAM TABLE chat.tokens (
  question TEXT, attempt TEXT, n INT, text TEXT, PRIMARY KEY (question, attempt, n)
) WITH (TTL_SECONDS = 600);
CREATE TOPIC chat.questions;
CREATE TOPIC chat.dead;
ALTER TOPIC chat.questions ADD SOURCE chat.messages ON INSERT WHERE author = 'user' KEY (chat_id);
CREATE CONSUMER GROUP 'agent' ON chat.questions
  WITH (dead_letter = 'chat.dead', backoff_ms = 1, ordered_by_key = true, fair_by = 'user');
