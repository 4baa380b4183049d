"""Common code of the scripts that ../src/compare/scripted.rs runs for each system and round.

A script gets its settings as JSON in its argument, and prints its report as JSON.
"""

import ctypes
import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Literal
from urllib.request import urlopen

import psycopg

WORKERS = Path(__file__).resolve().parent
CHECKOUT = WORKERS.parents[2]
PR_SET_PDEATHSIG = 1


@dataclass
class Settings:
    """The running servers, and the options of `bench compare`."""

    system: Literal["Duet", "Baseline", "Postgres"]
    #: Duet's URLs, the leader's first.
    urls: list[str]
    #: The leader's or the primary's address for PostgreSQL clients.
    address: str
    database: str
    user: str
    password: str
    processes: list[int]
    #: A directory that is removed with the servers' data.
    directory: str
    seconds: int
    warm_up_seconds: int
    jobs: list[int]
    workers: list[str]
    search_rows: int
    answers: list[int]
    tokens: int
    sdk_commit: str | None

    @property
    def postgres_url(self) -> str:
        login = f"{self.user}:{self.password}"
        return f"postgresql://{login}@{self.address}/{self.database}?sslmode=disable"

    def connect(self) -> psycopg.Connection:
        # The plan of a prepared statement would not depend on its parameters.
        return psycopg.connect(self.postgres_url, autocommit=True, prepare_threshold=None)

    def version(self) -> str:
        if self.system == "Postgres":
            with self.connect() as db:
                return "PostgreSQL " + db.execute("SHOW server_version").fetchone()[0].split()[0]
        with urlopen(self.urls[0] + "/health") as response:
            return f"{self.system} {json.load(response)['version']}"


@dataclass
class Report:
    """The figures of one system in one round."""

    versions: list[str]
    #: A digest of the results that all systems must agree on.
    digest: str = ""
    figures: list[dict[str, str | float]] = field(default_factory=list)

    def add(self, table: str, line: str, column: str, value: float) -> None:
        note(f"{line}; {column}; {table}: {value:.2f}")
        self.figures.append({"table": table, "line": line, "column": column, "value": value})


@contextmanager
def reporting() -> Iterator[tuple[Settings, Report]]:
    """Reads the settings, and prints the report at the end."""
    settings = Settings(**json.loads(sys.argv[1]))
    report = Report([settings.version()])
    yield settings, report
    print(json.dumps(asdict(report)))


def note(text: str) -> None:
    print(f"  {text}", file=sys.stderr, flush=True)


@contextmanager
def running(*command: str | Path) -> Iterator[subprocess.Popen[bytes]]:
    """Runs a worker, which ends with the block, or with this process if that is killed."""
    prctl = ctypes.CDLL(None).prctl
    with subprocess.Popen(
        command,
        bufsize=0,
        stdout=subprocess.PIPE,
        preexec_fn=lambda: prctl(PR_SET_PDEATHSIG, signal.SIGKILL),
    ) as process:
        try:
            yield process
        finally:
            process.kill()


def cpu_ms(*processes: int) -> float:
    """Returns the CPU time of processes with their children, as xtask/bench/src/usage.rs does."""
    total = 0.0
    for process in processes:
        for child in Path(f"/proc/{process}/task/{process}/children").read_text().split():
            # The time of a child that has just ended is part of its parent's.
            with suppress(FileNotFoundError, ProcessLookupError):
                total += cpu_ms(int(child))
        fields = Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split()
        total += sum(map(int, fields[11:15])) * 1_000 / os.sysconf("SC_CLK_TCK")
    return total
