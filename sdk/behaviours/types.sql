-- A table with every type, and difficult names, for the tests of `duet types`.
CREATE TYPE mood AS ENUM ('ok', 'it''s "so" \ */', E'two\nlines\u2028 😀');
CREATE TYPE "nothing[]" AS ENUM ();
CREATE DOMAIN amount AS BIGINT NOT NULL;
CREATE DOMAIN grid AS INT[][];
CREATE DOMAIN picture AS FILE;
CREATE TABLE every (
  id INT PRIMARY KEY, yes BOOLEAN DEFAULT true, small SMALLINT DEFAULT 1, big BIGINT DEFAULT 1,
  single REAL DEFAULT 1.5, double DOUBLE DEFAULT 2, fixed DECIMAL(5, 2) DEFAULT 1.5,
  exact NUMERIC DEFAULT 1.5, text TEXT NOT NULL DEFAULT 'a', padded CHAR(2) DEFAULT 'a',
  naive TIMESTAMP DEFAULT '2026-04-18 12:00', datetime TIMESTAMPTZ DEFAULT '2026-04-18 12:00Z',
  date DATE DEFAULT '2026-04-18', time TIME DEFAULT '12:00', zoned TIMETZ DEFAULT '12:00+02',
  span INTERVAL DEFAULT '1 day', uuid UUID DEFAULT gen_random_uuid(), ip INET DEFAULT '10.0.0.1',
  net CIDR DEFAULT '10.0.0.0/8', mac MACADDR DEFAULT '08:00:2b:01:02:03',
  vector VECTOR(2) DEFAULT '[1,2.5]', json JSON DEFAULT '[1]', jsonb JSONB DEFAULT '{"a": 1}',
  bytes BYTES DEFAULT '\x01', file FILE, picture picture, mood mood DEFAULT E'two\nlines\u2028 😀',
  nothing "nothing[]", amount amount DEFAULT 1, grid grid DEFAULT '{{1,NULL}}',
  texts TEXT[] NOT NULL DEFAULT '{a,NULL}', bigs BIGINT[][] DEFAULT '{{1,NULL}}',
  moods mood[] DEFAULT '{ok}', flags BOOLEAN[] DEFAULT '{t}', doubles DOUBLE[] DEFAULT '{1.5}',
  decimals DECIMAL(5, 2)[] DEFAULT '{1.5}', instants TIMESTAMPTZ[] DEFAULT '{2026-04-18}',
  dates DATE[] DEFAULT '{2026-04-18}', times TIME[] DEFAULT '{12:00}',
  spans INTERVAL[] DEFAULT '{1 day}', uuids UUID[] DEFAULT ARRAY[gen_random_uuid()],
  blobs BYTES[] DEFAULT '{a}', documents JSONB[] DEFAULT '{1}',
  vectors VECTOR(2)[] DEFAULT '{"[1,2]"}'
);
CREATE VIEW summary AS SELECT count(*) AS n, min(mood) AS mood, array_agg(date) AS dates FROM every;
CREATE TABLE "odd names" (
  class INT, "1st" INT, "a ""b"" \ */" INT, "größe" INT, __x INT, "None" INT
);
CREATE TABLE odd_names (other INT);
CREATE TABLE "größe #" ();
CREATE TOPIC changes;
ALTER TOPIC changes ADD SOURCE every ON INSERT;
INSERT INTO "odd names" DEFAULT VALUES;
