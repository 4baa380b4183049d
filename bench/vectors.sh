#!/bin/sh
# Compares an exact search in 100,000 vectors of 768 dimensions with that of pgvector.
#
#     bench/vectors.sh DUET_URL POSTGRES_URL
#
# Both are connection strings for psql. The servers get the same table bench_vectors, and take turns
# to find the ten nearest rows. The first rounds only fill the caches.

set -eu
duet=$1 postgres=$2 rows=${ROWS:-100000} rounds=13 warm_up=2
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
sql() { psql --no-psqlrc --quiet --no-align --tuples-only --set ON_ERROR_STOP=1 --dbname "$@"; }
vectors() {
  awk -v rows="$1" -v seed="$2" 'BEGIN {
    srand(seed)
    for (row = 1; row <= rows; row++) {
      printf "%d\t[%.6f", row, rand() - 0.5
      for (at = 1; at < 768; at++) printf ",%.6f", rand() - 0.5
      print "]"
    }
  }'
}

vectors "$rows" 1 >"$work/rows"
for server in "$duet" "$postgres"; do
  sql "$server" --command 'CREATE EXTENSION IF NOT EXISTS vector' \
    --command 'CREATE TABLE bench_vectors (id INT PRIMARY KEY, v vector(768))' \
    --command 'COPY bench_vectors FROM STDIN' --command 'VACUUM ANALYZE bench_vectors' <"$work/rows"
done
for operator in '<->' '<=>' '<#>'; do
  vectors "$rounds" 2 | while read -r round wanted; do
    query="SELECT id FROM bench_vectors ORDER BY v $operator '$wanted' LIMIT 10"
    sql "$duet" --command '\timing on' --command "$query" >"$work/duet"
    sql "$postgres" --command '\timing on' --command "$query" >"$work/postgres"
    [ "$(grep -v Time "$work/duet" | sort)" = "$(grep -v Time "$work/postgres" | sort)" ] ||
      echo "the servers found different rows in round $round" >&2
    [ "$round" -le "$warm_up" ] ||
      awk '/^Time/ { ms[++n] = $2 } END { print ms[1] / ms[2], ms[1], ms[2] }' "$work/duet" "$work/postgres"
  done | sort -n | awk -v operator="$operator" '{ line[NR] = $0 } END {
    split(line[(NR + 1) / 2], median)
    printf "%s  Duet %d ms, pgvector %d ms: %.2f times as long\n", operator, median[2], median[3], median[1]
  }'
done
for server in "$duet" "$postgres"; do
  sql "$server" --command 'DROP TABLE bench_vectors'
done
