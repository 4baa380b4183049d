"""Measures searches, and what their indexes cost a write. ../README.md describes the method."""

import hashlib
import itertools
import random
import statistics
import sys
import time
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

import numpy as np
import psycopg
from part import Report, Settings, cpu_ms, note, reporting

#: Numbers of searches of each kind: the first only fill the caches.
WARM_UP, SEARCHES = 2, 21
BEST = 10
STOP_TEXT = """the of and to a in is that it for was on with as he be at by this had not are but
    from or have an they which you were her all she there we their been has when"""
STOP_WORDS = STOP_TEXT.split()
WORDS = 50_000
DIMENSIONS = 768
#: Number of directions in which the vectors mostly differ, and the size of the noise in all.
DIRECTIONS, NOISE = 32, 0.3
#: Values of `hnsw.ef_search`. The first is pgvector's default.
EF_SEARCH = [40, 200]
#: Servers are idle if they use this much CPU time in a second, and get this long to become so.
IDLE_MS, SETTLE_SECONDS = 200, 120


def word(rank: int) -> str:
    """Returns a stop word for the first ranks, and a word of made-up syllables for the others."""
    if rank <= len(STOP_WORDS):
        return STOP_WORDS[rank - 1]
    text = "nd"
    while rank:
        text = "bdfgklmprtvz"[rank % 12] + "aeiou"[rank // 12 % 5] + text
        rank //= 60
    return "s" + text


def documents() -> Iterator[str]:
    """Yields texts in which the frequency of a word is inversely proportional to its rank."""
    source, words = random.Random(1), [word(rank) for rank in range(1, WORDS + 1)]

    def any_word() -> str:
        rank = int(WORDS ** source.random())
        endings = ["", "", "", "s", "ed", "ing"] if rank > len(STOP_WORDS) else [""]
        return words[rank - 1] + source.choice(endings)

    while True:
        yield " ".join(any_word() for _ in range(source.randint(50, 150))) + "."


def embeddings(count: int) -> np.ndarray:
    """Returns unit vectors. With independent components, all would be about equally far apart."""
    source = np.random.default_rng(1)
    basis = source.standard_normal((DIRECTIONS, DIMENSIONS), np.float32) / DIRECTIONS**0.5
    vectors = source.standard_normal((count, DIRECTIONS), np.float32) @ basis
    vectors += NOISE * source.standard_normal(vectors.shape, np.float32)
    return vectors / np.linalg.norm(vectors, axis=1, keepdims=True)


def literal(vector: np.ndarray) -> str:
    return "[" + ",".join(f"{number:.7f}" for number in vector.tolist()) + "]"


@dataclass
class Table:
    """A table with the columns `id` and `content`, which is measured before and after its index."""

    settings: Settings
    report: Report
    db: psycopg.Connection
    name: str
    #: The system and its index, in results.
    subject: str

    def load(self, columns: str, contents: Iterable[str]) -> None:
        self.db.execute(f"CREATE TABLE {self.name} (id INT PRIMARY KEY, {columns})")
        rows = enumerate(contents)
        while batch := list(itertools.islice(rows, 5_000)):
            with self.db.cursor().copy(f"COPY {self.name} (id, content) FROM STDIN") as copy:
                for row in batch:
                    copy.write_row(row)
        self.settle()

    def settle(self) -> None:
        """Waits until the servers have finished their work in the background."""
        self.db.execute(f"VACUUM ANALYZE {self.name}")
        for seconds in range(SETTLE_SECONDS):
            before = cpu_ms(*self.settings.processes)
            time.sleep(1)
            if cpu_ms(*self.settings.processes) - before <= IDLE_MS:
                note(f"{self.subject}: the servers are idle after {seconds} s")
                return
        note(f"warning: {self.subject}: the servers are still busy")

    def index(self, definition: str, subject: str) -> None:
        self.subject, start = subject, time.monotonic()
        self.db.execute(f"CREATE INDEX {self.name}_search ON {self.name} USING {definition}")
        self.cost("`CREATE INDEX`, s", time.monotonic() - start)
        self.settle()

    def search(self, sql: str, wanted: Sequence[str]) -> tuple[float, list[list[tuple]]]:
        """Returns the median time in ms and the results, both without the warm-up."""
        times, found = [], []
        for each in wanted:
            start = time.monotonic()
            found.append(self.db.execute(sql, {"wanted": each}).fetchall())
            times.append((time.monotonic() - start) * 1_000)
        return statistics.median(times[WARM_UP:]), found[WARM_UP:]

    def check_plan(self, sql: str, wanted: str) -> None:
        plan = self.db.execute(f"EXPLAIN {sql}", {"wanted": wanted}).fetchall()
        if f"{self.name}_search" not in str(plan):
            note(f"warning: {self.subject} does not use its index for {wanted[:30]}")

    def write(self, contents: Sequence[str]) -> None:
        """Measures single INSERTs, and deletes their rows again."""
        insert = f"INSERT INTO {self.name} (id, content) VALUES (%s, %s)"
        first, processes = self.settings.search_rows, self.settings.processes
        before, start = cpu_ms(*processes), time.monotonic()
        for row in enumerate(contents, first):
            self.db.execute(insert, row, prepare=True)
        # A median would hide the rare writes that empty the pending list of a GIN index.
        self.cost("`INSERT`, mean ms", (time.monotonic() - start) * 1_000 / len(contents))
        self.cost("servers' CPU for it, ms", (cpu_ms(*processes) - before) / len(contents))
        self.db.execute(f"DELETE FROM {self.name} WHERE id >= {first}")

    def cost(self, column: str, value: float) -> None:
        self.report.add(f"writing {self.name}", self.subject, column, value)


def measure_texts(settings: Settings, report: Report, db: psycopg.Connection) -> None:
    system, rows = "Duet" if settings.system == "Duet" else "PostgreSQL", settings.search_rows
    table, texts = Table(settings, report, db, "texts", f"{system}, no index"), documents()
    words = "words TSVECTOR GENERATED ALWAYS AS (to_tsvector('english', content)) STORED"
    table.load(f"content TEXT, {words}", itertools.islice(texts, rows))
    further = list(itertools.islice(texts, rows // 20))
    ranks = [len(STOP_WORDS) + 1 + number for number in range(WARM_UP + SEARCHES)]
    kinds = {
        "a rare word": [word(5_000 + rank) for rank in ranks],
        "a common word": [word(rank) for rank in ranks],
        "a phrase": [f'"{word(rank)} {word(rank + 1)}"' for rank in ranks],
    }
    query = "websearch_to_tsquery('english', %(wanted)s)"
    sql = f"""SELECT id, ts_rank(words, {query}) AS rank FROM texts
              WHERE words @@ {query} ORDER BY rank DESC, id LIMIT {BEST}"""

    def measure() -> str:
        digest = hashlib.sha256()
        for kind, wanted in kinds.items():
            ms, found = table.search(sql, wanted)
            report.add(f"best {BEST} of {rows:,} texts, ms", table.subject, kind, ms)
            digest.update(repr(found).encode())
        table.write(further)
        return digest.hexdigest()

    report.digest = measure()
    table.index("gin (words)", f"{system}, {'index' if system == 'Duet' else 'GIN'}")
    table.check_plan(sql, kinds["a rare word"][0])
    if measure() != report.digest:
        sys.exit("the index has changed the documents or ranks that a search returns")


def measure_vectors(settings: Settings, report: Report, db: psycopg.Connection) -> None:
    is_duet, rows = settings.system == "Duet", settings.search_rows
    if not is_duet:
        available = "SELECT default_version FROM pg_available_extensions WHERE name = 'vector'"
        if not (extension := db.execute(available).fetchone()):
            note("not measured: this PostgreSQL has no pgvector; see xtask/bench/README.md")
            return
        report.versions.append(f"pgvector {extension[0]}")
    db.execute("CREATE EXTENSION IF NOT EXISTS vector")
    ends = [rows, rows + rows // 100]
    stored, written, asked = np.split(embeddings(ends[1] + WARM_UP + SEARCHES), ends)
    further, wanted = list(map(literal, written)), list(map(literal, asked))
    similarities = asked[WARM_UP:] @ stored.T
    # Rounding may exchange rows that are almost equally near.
    is_best = similarities >= np.sort(similarities)[:, [-BEST]] - 1e-5
    subject = "Duet, no index" if is_duet else "pgvector, exact"
    table = Table(settings, report, db, "vectors", subject)
    table.load(f"content vector({DIMENSIONS})", map(literal, stored))
    sql = f"SELECT id FROM vectors ORDER BY content <=> %(wanted)s::vector LIMIT {BEST}"

    def measure(line: str, *, is_exact: bool) -> None:
        ms, found = table.search(sql, wanted)
        hits = sum(bool(is_best[at, row]) for at, best in enumerate(found) for (row,) in best)
        if is_exact and hits != BEST * SEARCHES:
            sys.exit(f"{line} has found {hits} of the {BEST * SEARCHES} nearest rows")
        title = f"best {BEST} of {rows:,} vectors"
        report.add(title, line, "ms", ms)
        report.add(title, line, "recall, %", 100 * hits / (BEST * SEARCHES))

    measure(table.subject, is_exact=True)
    table.write(further)
    table.index("hnsw (content vector_cosine_ops)", "Duet, index" if is_duet else "pgvector, HNSW")
    if is_duet:
        table.check_plan(sql, wanted[0])
        measure(table.subject, is_exact=True)
    else:
        # The planner would prefer an exact search in a small table.
        db.execute("SET enable_seqscan = off")
        for candidates in EF_SEARCH:
            db.execute(f"SET hnsw.ef_search = {candidates}")
            table.check_plan(sql, wanted[0])
            measure(f"{table.subject}, `ef_search` {candidates}", is_exact=False)
    table.write(further)


def main() -> None:
    with reporting() as (settings, report), settings.connect() as db:
        measure_texts(settings, report, db)
        measure_vectors(settings, report, db)


main()
