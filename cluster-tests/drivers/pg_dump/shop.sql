-- A schema with each kind of object that pg_dump must restore.

CREATE SCHEMA shop;
CREATE TYPE shop.state AS ENUM ('open', 'paid');
CREATE DOMAIN shop.amount AS NUMERIC(10, 2) NOT NULL CHECK (VALUE >= 0);
CREATE SEQUENCE shop.invoices START 1000 INCREMENT 10;
CREATE TABLE shop.customers (
  id SERIAL PRIMARY KEY,
  name VARCHAR NOT NULL UNIQUE,
  country CHAR(2) DEFAULT 'de',
  tags TEXT[],
  settings JSON,
  photo BYTEA,
  token UUID DEFAULT gen_random_uuid()
);
CREATE TABLE shop.orders (
  id BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  customer INT NOT NULL REFERENCES shop.customers ON DELETE CASCADE,
  invoice BIGINT DEFAULT nextval('shop.invoices'),
  state shop.state DEFAULT 'open',
  net shop.amount,
  items INT CHECK (items > 0),
  doubled INT GENERATED ALWAYS AS (items * 2) STORED,
  details JSONB,
  placed TIMESTAMPTZ DEFAULT now()
);
CREATE INDEX open_orders ON shop.orders (placed DESC) WHERE state = 'open';
CREATE UNIQUE INDEX ON shop.customers (lower(name));
CREATE VIEW shop.totals AS
  SELECT c.name, sum(o.net) AS total FROM shop.customers c JOIN shop.orders o ON o.customer = c.id
  GROUP BY c.name;
CREATE FUNCTION shop.place() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  NEW.placed := now();
  RETURN NEW;
END $$;
CREATE TRIGGER place BEFORE INSERT OR UPDATE OF state ON shop.orders
  FOR EACH ROW WHEN (NEW.state = 'open'::shop.state) EXECUTE FUNCTION shop.place();
CREATE TRIGGER paused BEFORE UPDATE ON shop.orders FOR EACH ROW EXECUTE FUNCTION shop.place();
ALTER TABLE shop.orders DISABLE TRIGGER paused;
COMMENT ON TABLE shop.orders IS 'It''s an order';
COMMENT ON COLUMN shop.orders.net IS 'Without tax';
INSERT INTO shop.customers (name, tags, settings, photo)
  VALUES ('Ann', '{a,"b c"}', '{"b": 1,  "a": 2}', '\x00ff'), (E'B\tob\n', NULL, NULL, NULL);
INSERT INTO shop.orders (customer, net, items, details)
  SELECT 1 + i % 2, i / 4.0, i, jsonb_build_object('n', i) FROM generate_series(1, 500) AS i;
