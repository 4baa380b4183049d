CREATE NAMESPACE app;
CREATE USER TABLE app.todos (id INT PRIMARY KEY, title TEXT);
EXECUTE AS USER 'alice' (INSERT INTO app.todos VALUES (1, 'hers'));

-- A policy that does not bind its user, and a readable copy of a table for administrators.
CREATE TABLE app.secrets (n INT) WITH (ACCESS_LEVEL = 'DBA');
INSERT INTO app.secrets VALUES (1);
CREATE TABLE app.saved AS SELECT * FROM app.secrets;
CREATE TABLE app.posts (n INT);
INSERT INTO app.posts VALUES (2);
ALTER TABLE app.posts ENABLE ROW LEVEL SECURITY;
CREATE POLICY nothing ON app.posts TO worker USING (false);
