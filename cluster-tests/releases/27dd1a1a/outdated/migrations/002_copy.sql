ALTER TABLE app.todos ADD COLUMN task TEXT;
UPDATE app.todos SET task = title;
