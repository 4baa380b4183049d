-- make.py runs this for each SDK, with its name in place of `sdk`. The users exist already.
CREATE NAMESPACE sdk;

CREATE USER TABLE sdk.messages (
  id TEXT PRIMARY KEY DEFAULT ULID(), chat_id TEXT NOT NULL, author TEXT NOT NULL,
  body TEXT NOT NULL, reply_to TEXT, attachment FILE, stopped BOOLEAN NOT NULL DEFAULT false,
  error TEXT, ui_message JSON);
CREATE STREAM TABLE sdk.tokens (
  question TEXT, attempt TEXT, n INT, text TEXT, chunks TEXT, PRIMARY KEY (question, attempt, n)
) WITH (TTL_SECONDS = 600, durable = false);
CREATE TOPIC sdk.questions;
ALTER TOPIC sdk.questions ADD SOURCE sdk.messages ON INSERT WHERE author = 'user' KEY (chat_id);
CREATE CONSUMER GROUP 'agent' ON sdk.questions
  WITH (max_deliveries = 1, ordered_by_key = true, user_signals = true);

CREATE USER TABLE sdk.requests (id TEXT PRIMARY KEY);
CREATE TOPIC sdk.trips;
ALTER TOPIC sdk.trips ADD SOURCE sdk.requests ON INSERT;
CREATE CONSUMER GROUP 'agent' ON sdk.trips
  WITH (max_deliveries = 1, ordered_by_key = true, user_signals = true);

-- The children of jobs. No worker takes a review before the data is stored.
CREATE TOPIC sdk.tasks;
CREATE CONSUMER GROUP 'agent' ON sdk.tasks WITH (max_deliveries = 1, max_in_flight_per_user = 2);
CREATE TOPIC sdk.reviews;
CREATE CONSUMER GROUP 'agent' ON sdk.reviews WITH (max_deliveries = 1);

-- The writes of jobs. A repeated write leaves a second row.
CREATE TABLE sdk.notes (text TEXT NOT NULL);
GRANT SELECT, INSERT, DELETE ON sdk.notes TO PUBLIC;
