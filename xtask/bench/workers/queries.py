"""Measures the CPU time of the statements in queries.sql. ../README.md describes the method."""

import ctypes
import hashlib
import json
import os
import random
import re
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

import psycopg
from part import WORKERS, Report, Settings, cpu_ms, note, reporting
from psycopg.pq import ExecStatus
from psycopg.pq.abc import PGconn, PGresult

#: Sizes of the data in queries.sql.
ROOMS, ROOMS_OF_PERSON, MESSAGES = 2_000, 5, 200_000
#: Number of messages that one statement inserts.
BATCH = 20_000
PASSWORD = "password-of-ann"
#: The results for these values are compared. They also warm up: PostgreSQL plans the first five
#: executions of a prepared statement.
CHECKED = [0, 1, 7, 500, 1_234, 1_997, 1_999]
#: A line is measured for this share of `--seconds`, and warms up for that of `--warm-up-seconds`.
TIME_SHARE = 0.2
#: Servers are idle if they use this much CPU time in a second, and get this long to become so.
IDLE_MS, SETTLE_SECONDS = 30, 120
LIBC = ctypes.CDLL(None)

#: Sends a statement for the rooms of a person, and returns its result.
Sender = Callable[[list[int]], PGresult]


@dataclass
class Paragraph:
    """Statements of queries.sql with their comments, which the top of that file explains."""

    table: str
    line: str | None
    user: str | None
    send: str
    statements: list[str]
    values: list[str]


def paragraphs(system: str) -> Iterator[Paragraph]:
    """Yields the paragraphs that a system runs."""
    table = ""
    for text in (WORKERS / "queries.sql").read_text(encoding="utf-8").split("\n\n"):
        comments = re.findall(r"^-- (\w+): (.*)", text, re.MULTILINE)
        options = dict(comments)
        table = options.get("table", table)
        sql = " ".join(line.strip() for line in text.splitlines() if not line.startswith("--"))
        statements = [statement.strip() for statement in sql.split(";")[:-1]]
        values = [value for key, value in comments if key == "values"] or ["{0}"] * len(statements)
        if options.get("system", system) == system:
            line, user = options.get("line"), options.get("user")
            yield Paragraph(table, line, user, options.get("send", "prepared"), statements, values)


def connect(settings: Settings, user: str | None) -> psycopg.Connection:
    """Connects as the user that queries.sql creates, or as the administrator."""
    return (replace(settings, user=user, password=PASSWORD) if user else settings).connect()


def load(settings: Settings) -> None:
    for paragraph in paragraphs(settings.system):
        if paragraph.line:
            continue
        with connect(settings, paragraph.user) as db:
            for sql in paragraph.statements:
                for first in range(0, MESSAGES, BATCH) if "{first}" in sql else [0]:
                    db.execute(sql.format(first=first, last=first + BATCH - 1))
    with settings.connect() as db:
        db.execute("VACUUM ANALYZE")


def settle(settings: Settings) -> None:
    """Waits until the servers have finished their work in the background."""
    for _ in range(SETTLE_SECONDS):
        before = cpu_ms(*settings.processes)
        time.sleep(1)
        if cpu_ms(*settings.processes) - before <= IDLE_MS:
            return
    note("warning: the servers are still busy")


def cpu_ns(*processes: int) -> float:
    """Like `cpu_ms`, but uses ticks only for children that have ended, such as parallel scans."""
    total, clock = 0.0, ctypes.c_int()
    for process in processes:
        for child in Path(f"/proc/{process}/task/{process}/children").read_text().split():
            # The time of a child that has just ended is part of its parent's.
            with suppress(OSError):
                total += cpu_ns(int(child))
        if error := LIBC.clock_getcpuclockid(process, ctypes.byref(clock)):
            raise OSError(error, f"cannot read the CPU time of process {process}")
        fields = Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split()
        total += sum(map(int, fields[13:15])) * 1e9 / os.sysconf("SC_CLK_TCK")
        total += time.clock_gettime_ns(clock.value)
    return total


def checked(result: PGresult) -> PGresult:
    if result.status not in (ExecStatus.COMMAND_OK, ExecStatus.TUPLES_OK):
        sys.exit(f"a statement failed: {result.error_message.decode()}")
    return result


def sender(connection: PGconn, send: str, name: bytes, sql: str, values: str) -> Sender:
    """Uses libpq directly, because psycopg would choose the protocol and the parameters' types."""
    if send == "text":
        return lambda rooms: connection.exec_(sql.format(*rooms).encode())
    if send == "unnamed":
        run = partial(connection.exec_params, sql.encode())
    else:
        checked(connection.prepare(name, sql.encode()))
        run = partial(connection.exec_prepared, name)
    return lambda rooms: run(values.format(*rooms).encode().split())


def execute(senders: list[Sender], person: int) -> list[PGresult]:
    rooms = [(person + number) % ROOMS for number in range(ROOMS_OF_PERSON)]
    return [checked(send(rooms)) for send in senders]


def rows(sql: str, result: PGresult) -> list[str]:
    """Returns the rows without the differences that SQL allows: their order, and JSON's layout."""

    def value(row: int, column: int) -> object:
        data = result.get_value(row, column)
        if data is None:
            return None
        return json.loads(data) if data.startswith((b"[", b"{")) else data.decode()

    found = [
        json.dumps([value(row, column) for column in range(result.nfields)], sort_keys=True)
        for row in range(result.ntuples)
    ]
    if not found:
        sys.exit(f"a statement returned no rows: {sql}")
    return found if re.search(r"ORDER BY [^()]*$", sql) else sorted(found)


def repeat(senders: list[Sender], source: random.Random, seconds: float) -> int:
    """Executes the statements at least once and for this time, and returns how often."""
    count, end = 0, time.monotonic() + seconds
    while count == 0 or time.monotonic() < end:
        execute(senders, source.randrange(ROOMS))
        count += 1
    return count


def measure_line(settings: Settings, paragraph: Paragraph, connection: PGconn) -> tuple[float, str]:
    """Returns the CPU time of an execution in µs, and a digest of the results."""
    statements = enumerate(zip(paragraph.statements, paragraph.values, strict=True))
    senders = [sender(connection, paragraph.send, b"s%d" % at, *each) for at, each in statements]
    found = [list(map(rows, paragraph.statements, execute(senders, person))) for person in CHECKED]
    source = random.Random(1)
    repeat(senders, source, settings.warm_up_seconds * TIME_SHARE)
    before = cpu_ns(*settings.processes)
    count = repeat(senders, source, settings.seconds * TIME_SHARE)
    used = cpu_ns(*settings.processes) - before
    return used / count / 1_000, hashlib.sha256(repr(found).encode()).hexdigest()[:12]


def measure(settings: Settings, report: Report) -> None:
    """Adds a figure for each line. The digest has a word for each, to show which one differs."""
    column = "PostgreSQL" if settings.system == "Postgres" else settings.system
    digests = []
    for paragraph in paragraphs(settings.system):
        if paragraph.line:
            with connect(settings, paragraph.user) as db:
                microseconds, digest = measure_line(settings, paragraph, db.pgconn)
            report.add(paragraph.table, paragraph.line, column, microseconds)
            digests.append(digest)
    report.digest = " ".join(digests)


def main() -> None:
    with reporting() as (settings, report):
        load(settings)
        settle(settings)
        measure(settings, report)


if __name__ == "__main__":
    main()
