-- Accounts for development. Only `duet dev` runs this file, once, in a new database.
CREATE USER alice WITH PASSWORD 'correct horse';
CREATE USER bob WITH PASSWORD 'correct horse';
CREATE USER carol WITH PASSWORD 'correct horse';
