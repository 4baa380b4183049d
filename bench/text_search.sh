#!/bin/sh
# Compares ranked searches in 100,000 documents with those of PostgreSQL, without and with an index.
#
#     bench/text_search.sh DUET_URL POSTGRES_URL
#
# Both are connection strings for psql. Both servers get the table bench_texts, and PostgreSQL also
# gets bench_texts_gin, which has a GIN index. They take turns to find the ten best documents, for
# other words in each round. The first rounds only fill the caches.

set -eu
duet=$1 postgres=$2 rows=${ROWS:-100000} rounds=13 warm_up=2
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
sql() { psql --no-psqlrc --quiet --no-align --tuples-only --set ON_ERROR_STOP=1 --dbname "$@"; }
milliseconds() { awk '/^Time/ { ms += $2 } END { print ms }' "$1"; }
median() { sort -n "$1" | awk '{ line[NR] = $0 } END { print line[int((NR + 1) / 2)] }'; }

# The 40 most frequent words are English stop words. The others are made of syllables.
vocabulary='
  function word(rank,  text) {
    if (rank <= stops) return stop[rank]
    for (text = "n"; rank > 0; rank = int(rank / 60))
      text = substr("bdfgklmprtvz", rank % 12 + 1, 1) \
        substr("aeiou", int(rank / 12) % 5 + 1, 1) text
    return "s" text "d"
  }
  BEGIN {
    stops = split("the of and to a in is that it for was on with as he be at by this had not " \
      "are but from or have an they which you were her all she there we their been has when", stop)
  }'
# Documents have 50 to 150 of 50,000 words. By Zipf's law, the frequency of a word is inversely
# proportional to its rank. Half of the words that are no stop words have an ending.
awk -v rows="$rows" "$vocabulary"'
  BEGIN {
    srand(1)
    split("s ed ing", ending)
    for (row = 1; row <= rows; row++) {
      printf "%d\t", row
      for (left = 50 + int(rand() * 101); left > 0; left--) {
        rank = int(exp(rand() * log(50001)))
        printf "%s%s", word(rank), (rank > stops ? ending[int(rand() * 6)] : "")
        printf "%s", (left == 1 ? ".\n" : rand() < 0.1 ? ", " : " ")
      }
    }
  }' >"$work/rows"

# load SERVER TABLE [OPTIONS OF PSQL] prints the time for COPY and the statements in the options.
load() {
  server=$1 table=$2
  shift 2
  sql "$server" --command "CREATE TABLE $table (id INT PRIMARY KEY, body TEXT,
      words TSVECTOR GENERATED ALWAYS AS (to_tsvector('english', body)) STORED)" \
    --command '\timing on' --command "COPY $table (id, body) FROM STDIN" "$@" \
    --command '\timing off' --command "VACUUM ANALYZE $table" <"$work/rows" >"$work/load"
  milliseconds "$work/load"
}
# search NAME SERVER TABLE writes the results for $wanted to NAME.found and the time to NAME.ms.
search() {
  query="SELECT id, ts_rank(words, $wanted) AS rank FROM $3
    WHERE words @@ $wanted ORDER BY rank DESC, id"
  # The first statement of a connection also loads the dictionary and the table's definition.
  sql "$2" --command "$query LIMIT 0" \
    --command '\timing on' --command "$query LIMIT 10" >"$work/output"
  sed '/^Time/d' "$work/output" >"$work/$1.found"
  [ "$round" -le "$warm_up" ] || milliseconds "$work/output" >>"$work/$1.ms"
}
report() {
  printf '%-12s Duet %.1f ms, PostgreSQL %.1f ms, with GIN %.1f ms; %s documents\n' "$@"
}

duet_ms=$(load "$duet" bench_texts)
scan_ms=$(load "$postgres" bench_texts)
gin_ms=$(load "$postgres" bench_texts_gin \
  --command 'CREATE INDEX ON bench_texts_gin USING gin (words)')
report load "$duet_ms" "$scan_ms" "$gin_ms" "$rows"

status=0
for kind in 'rare word' 'common word' phrase; do
  rm -f "$work"/*.ms "$work/matches"
  for round in $(seq "$rounds"); do
    words=$(awk -v kind="$kind" -v round="$round" "$vocabulary"'
      BEGIN {
        if (kind == "rare word") print word(5000 + round)
        else if (kind == "common word") print word(stops + round)
        else print "\"" word(stops + round) " " word(stops + round + 1) "\""
      }')
    wanted="websearch_to_tsquery('english', '$words')"
    search duet "$duet" bench_texts
    search scan "$postgres" bench_texts
    search gin "$postgres" bench_texts_gin
    if ! cmp -s "$work/duet.found" "$work/scan.found" ||
      ! cmp -s "$work/gin.found" "$work/scan.found"; then
      echo "the servers found different documents or ranks for $words" >&2
      status=1
    fi
    [ "$round" -le "$warm_up" ] ||
      sql "$postgres" --command "SELECT count(*) FROM bench_texts_gin WHERE words @@ $wanted" \
        >>"$work/matches"
  done
  report "$kind" "$(median "$work/duet.ms")" "$(median "$work/scan.ms")" \
    "$(median "$work/gin.ms")" "$(median "$work/matches")"
done
sql "$duet" --command 'DROP TABLE bench_texts'
sql "$postgres" --command 'DROP TABLE bench_texts, bench_texts_gin'
exit "$status"
