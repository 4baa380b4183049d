"""Measures jobs of ten steps that each write a row. ../README.md describes the method."""

import os
import select
import subprocess
import sys
import time
from dataclasses import dataclass
from importlib.metadata import version
from pathlib import Path

import absurdctl
import psycopg
from part import CHECKOUT, WORKERS, Report, Settings, cpu_ms, note, reporting, running
from steps_job import BODY, STEPS

OF_DUET = {"async": "Python async", "threads": "Python threads", "typescript": "TypeScript"}
PEERS = {"absurd": "Absurd", "absurd_atomic": "Absurd, one commit a step", "dbos": "DBOS"}
#: Longest time for which a worker may make no progress.
SILENCE_SECONDS = 60


@dataclass
class Queue:
    """The worker of a queue, and the SQL for it."""

    command: list[str | Path]
    create: str
    #: Adds a job for each number `n` in a FROM clause that follows.
    add: str
    #: Counts the jobs that have not succeeded yet.
    unfinished: str


def queue_of(settings: Settings, kind: str, schema: str) -> Queue:
    if kind.startswith("absurd"):
        return Queue(
            [sys.executable, WORKERS / "steps_absurd.py", kind, settings.postgres_url],
            f"SELECT absurd.create_queue('{schema}')",
            f"SELECT absurd.spawn_task('{schema}', 'job', to_jsonb(n))",
            f"SELECT count(*) FROM absurd.t_{schema} WHERE state <> 'completed'",
        )
    if kind == "dbos":
        return Queue(
            [sys.executable, WORKERS / "steps_dbos.py", settings.postgres_url],
            # The worker creates it anew, without the queues of earlier measurements.
            "DROP SCHEMA IF EXISTS dbos CASCADE",
            f"SELECT dbos.enqueue_workflow('job', '{schema}', ARRAY[to_json(n)])",
            "SELECT count(*) FROM dbos.workflow_status WHERE status <> 'SUCCESS'",
        )
    program = [sys.executable, WORKERS / "steps_duet.py", kind]
    if kind == "typescript":
        program = ["node", WORKERS / "steps_duet.js", Path(settings.directory, "dist/index.js")]
    return Queue(
        [*program, ",".join(settings.urls), settings.user, settings.password],
        f"""CREATE TABLE {schema}.jobs (id INT PRIMARY KEY);
            CREATE TOPIC {schema}.work;
            ALTER TOPIC {schema}.work ADD SOURCE {schema}.jobs ON INSERT""",
        f"INSERT INTO {schema}.jobs SELECT n",
        f"SELECT lag + in_flight FROM system.consumer_groups WHERE topic_id = '{schema}.work'",
    )


def prepare_sdks(settings: Settings) -> None:
    """Gives the workers the SDKs of the checkout, or those of the baseline's commit."""
    source, directory = CHECKOUT, Path(settings.directory)
    if settings.sdk_commit:
        files = subprocess.check_output(["git", "archive", settings.sdk_commit, "sdk"], cwd=source)
        subprocess.run(["tar", "-x"], input=files, cwd=directory, check=True)
        source = directory
    os.environ["PYTHONPATH"] = str(source / "sdk/python/src")
    if "typescript" in settings.workers:
        (directory / "node_modules").symlink_to(CHECKOUT / "node_modules")
        (directory / "package.json").write_text('{"type": "module"}')
        build = [CHECKOUT / "node_modules/.bin/tsc", "--noCheck", "--outDir", directory / "dist"]
        subprocess.run(build, cwd=source / "sdk/typescript", stdout=sys.stderr, check=True)


@dataclass
class Load:
    """Keeps a worker busy, with a short backlog, and counts its work."""

    db: psycopg.Connection
    queue: Queue
    worker: subprocess.Popen[bytes]
    concurrency: int
    added: int = 0
    done: int = 0

    def progress(self) -> int:
        """Waits for the worker's next bytes, and returns their number."""
        ready, _, _ = select.select([self.worker.stdout], [], [], SILENCE_SECONDS)
        if not ready or not (marks := self.worker.stdout.read(65_536)):
            sys.exit(f"the worker has stopped after {self.done} of {self.added} jobs")
        return len(marks)

    def run(self, seconds: float) -> None:
        """Runs for this time, and then until the worker's next byte."""
        batch, end = min(4 * self.concurrency, 32), time.monotonic() + seconds
        while True:
            while self.added - self.done < self.concurrency + 2 * batch:
                numbers = f"generate_series({self.added + 1}, {self.added + batch}) AS s(n)"
                self.db.execute(f"{self.queue.add} FROM {numbers}")
                self.added += batch
            self.done += self.progress()
            if time.monotonic() >= end:
                return

    def finish(self, schema: str) -> None:
        """Waits for all jobs, and checks that each of their steps has written its row once."""
        while self.done < self.added:
            self.done += self.progress()
        deadline = time.monotonic() + SILENCE_SECONDS
        while (left := self.db.execute(self.queue.unfinished).fetchone()[0]) != 0:
            if time.monotonic() > deadline:
                sys.exit(f"{left} of {self.added} jobs have not succeeded")
            time.sleep(0.1)
        # The primary key refuses a second row of a step.
        count = f"SELECT count(*) FROM {schema}.written WHERE body = %s"
        rows = self.db.execute(count, [BODY]).fetchone()[0]
        if rows != self.added * STEPS or self.done != self.added:
            sys.exit(f"{self.added} jobs ran {self.done * STEPS} steps and wrote {rows} rows")


def measure(
    settings: Settings, report: Report, db: psycopg.Connection, kind: str, concurrency: int
) -> None:
    schema = f"{kind}_{concurrency}"
    queue = queue_of(settings, kind, schema)
    db.execute(f"CREATE SCHEMA {schema}")
    columns = "job INT, step INT, body TEXT NOT NULL, PRIMARY KEY (job, step)"
    db.execute(f"CREATE TABLE {schema}.written ({columns})")
    db.execute(queue.create)
    with running(*queue.command, schema, str(concurrency)) as worker:
        load = Load(db, queue, worker, concurrency)
        if kind == "dbos":
            load.progress()
        # The first jobs all begin together, so the warm-up follows them.
        while load.done < concurrency:
            load.run(0)
        load.run(settings.warm_up_seconds)

        def sample() -> list[float]:
            return [load.done, time.monotonic(), cpu_ms(*settings.processes), cpu_ms(worker.pid)]

        note(f"measuring {schema}: worker {worker.pid}, servers {settings.processes}")
        before = sample()
        load.run(settings.seconds)
        jobs, seconds, servers_ms, worker_ms = (
            end - start for start, end in zip(before, sample(), strict=True)
        )
        load.finish(schema)
    place = PEERS.get(kind) or f"{settings.system}, {OF_DUET[kind]}", f"{concurrency} at once"
    report.add("jobs of ten steps, per second", *place, jobs / seconds)
    report.add("servers' CPU for a job, ms", *place, servers_ms / jobs)
    report.add("worker's CPU for a job, ms", *place, worker_ms / jobs)


def main() -> None:
    with reporting() as (settings, report), settings.connect() as db:
        is_postgres = settings.system == "Postgres"
        names = PEERS if is_postgres else OF_DUET
        kinds = [kind for kind in names if kind.removesuffix("_atomic") in settings.workers]
        if not is_postgres:
            prepare_sdks(settings)
        if "absurd" in kinds:
            db.execute(absurdctl.BUNDLED_SCHEMA_SQL)
            report.versions.append(f"Absurd {version('absurd-sdk')}")
        if "dbos" in kinds:
            report.versions.append(f"DBOS {version('dbos')}")
        for concurrency in sorted(set(settings.jobs)):
            for kind in kinds:
                measure(settings, report, db, kind, concurrency)


main()
