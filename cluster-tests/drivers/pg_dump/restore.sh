#!/bin/sh
# Dumps a schema while another client writes to it, and restores the dump into the PostgreSQL
# server that POSTGRES names. That server must then behave like one that has run shop.sql itself.

set -eu
cd "$(dirname "$0")"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export PGTZ=UTC
sql() { psql --no-psqlrc --quiet --no-align --tuples-only --set ON_ERROR_STOP=1 "$@"; }

sql --file shop.sql
sql --command 'CREATE TABLE shop.balances AS SELECT id, 0 AS cents FROM shop.customers' \
  --command 'CREATE TABLE shop.payments (cents INT)'
while [ ! -e "$work/dumped" ]; do
  echo 'BEGIN; UPDATE shop.balances SET cents = cents + 1 WHERE id = 1;
    INSERT INTO shop.payments VALUES (1); COMMIT;'
done | sql &
writer=$!
status=0
pg_dump --no-owner --file "$work/dump.sql" || status=$?
touch "$work/dumped"
wait "$writer"
[ "$status" = 0 ]
sql --dbname "$POSTGRES" --file "$work/dump.sql" >/dev/null
pg_dump --table 'shop.*s' --exclude-table 'shop.[a-o]*' --file "$work/part.sql"
[ "$(grep '^COPY' "$work/part.sql")" = 'COPY shop.payments (cents) FROM stdin;' ]

rows='SELECT * FROM shop.customers ORDER BY id; SELECT * FROM shop.totals ORDER BY name;
  SELECT id, invoice, state, net, doubled, details, placed FROM shop.orders ORDER BY id'
[ "$(sql --command "$rows")" = "$(sql --dbname "$POSTGRES" --command "$rows")" ]
is_one_state='SELECT sum(cents) = (SELECT count(*) FROM shop.payments) FROM shop.balances'
[ "$(sql --dbname "$POSTGRES" --command "$is_one_state")" = t ]
next="INSERT INTO shop.orders (customer, net) VALUES (1, 1) RETURNING id, invoice, state"
[ "$(sql --dbname "$POSTGRES" --command "$next")" = '501|6000|open' ]

sql --dbname "$POSTGRES" --command 'DROP TABLE shop.balances, shop.payments' \
  --command 'CREATE DATABASE direct'
sql --dbname "$POSTGRES dbname=direct" --file shop.sql
for database in postgres direct; do
  pg_dump --dbname "$POSTGRES dbname=$database" --schema-only --schema shop |
    grep -v '^\\' >"$work/$database.sql"
done
diff "$work/direct.sql" "$work/postgres.sql"
