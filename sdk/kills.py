"""Kills workers and leaders while two users keep the workers busy."""

import itertools
import os
import random
import signal
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from subprocess import PIPE, Popen
from typing import Any

import httpx

from duetdb import Client
from harness import PASSWORD, ROOT, URLS, WAIT, fault, group, until

USERS = ["ann", "bob"]


@dataclass(frozen=True)
class Kills:
    """The faults of a run."""

    workers: int
    leaders: int
    #: A worker is killed after at most this many further lines of its output.
    lines_max: int


def client_of(name: str, ns: str) -> Client:
    return Client(user=name, password=PASSWORD, namespace=ns)


def shared_requests() -> int:
    """Returns the number of requests with several commits that the nodes got since their starts."""
    name = 'duet_http_request_duration_seconds_count{operation="commits"'
    lines = "".join(httpx.get(f"{url}/metrics", timeout=WAIT).text for url in URLS).splitlines()
    return sum(int(line.split()[-1]) for line in lines if line.startswith(name))


def run_with_kills(
    root: Client,
    ns: str,
    commands: Sequence[Sequence[str | Path]],
    ask: Callable[[Client, threading.Event], Any],
    kills: Kills,
) -> dict[str, Any]:
    """Runs the workers of `commands`, and `ask` for each user. Returns its result by user.

    The event tells `ask` that the kills are over. It must return when its jobs are done.
    """
    options = "dead_letter = NULL, max_deliveries = NULL, backoff_max_ms = 50"
    root.sql(f"ALTER CONSUMER GROUP 'agent' ON {ns}.questions WITH ({options})")
    for name in USERS:
        root.sql(f"CREATE USER IF NOT EXISTS {name} WITH PASSWORD '{PASSWORD}'")
    users = {name: client_of(name, ns) for name in USERS}
    environment = os.environ | {"PYTHONPATH": str(ROOT / "sdk/python/src")}
    workers = [Popen(command, stdout=PIPE, env=environment) for command in commands]
    stop, threads = threading.Event(), ThreadPoolExecutor()
    period = kills.workers // kills.leaders
    try:
        asking = {name: threads.submit(ask, db, stop) for name, db in users.items()}
        for kill, at in zip(range(kills.workers), itertools.cycle(range(len(workers)))):
            for ended in [asked for asked in asking.values() if asked.done()]:
                ended.result()
            if kill % period == period // 5:
                fault(f"kill {(leader := fault('leader'))}")
            elif kill % period == period * 3 // 5:
                fault(f"start {leader}")
            with workers[at] as worker:
                # Skip the lines so far, and kill the worker at one of its next ones.
                assert worker.stdout.read1(), "the worker has ended by itself"
                for _ in range(random.randint(1, kills.lines_max)):
                    worker.stdout.readline()
                worker.kill()
            assert worker.returncode == -signal.SIGKILL
            workers[at] = Popen(commands[at], stdout=PIPE, env=environment)
        for worker in workers:
            assert worker.stdout.readline()
        # The run must cover commits that travel together.
        print(until(shared_requests), "requests with several commits")
        stop.set()
        results = {name: asked.result(WAIT) for name, asked in asking.items()}
        until(lambda: group(root, ns)["lag"] == 0)
        for worker in workers:
            worker.terminate()
        assert [worker.wait(WAIT) for worker in workers] == [0] * len(workers)
        return results
    finally:
        for worker in workers:
            with worker:
                worker.kill()
        for db in users.values():
            db.close()
