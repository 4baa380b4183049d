"""A worker for test_step_kills.py. It prints a line whenever a kill would interrupt a job."""

import asyncio
import os
import sys
import uuid
from functools import partial

from duetdb import AsyncClient, AsyncJob, Client, Job

INSERT = "INSERT INTO steps (id, chat_id, n, input, attempt, pid) VALUES ($1, $2, $3, $4, $5, $6)"
STEPS = 10
SLEEP_BEFORE, SIGNAL_BEFORE = 4, 8
namespace, kind = sys.argv[1:]


class Run:
    """One call of a handler."""

    def __init__(self, job: AsyncJob | Job) -> None:
        self._job = job
        self._has_written = False

    def write(self, n: int, given: str) -> str:
        """Inserts a row and returns its id. The id is random, so a repetition would add a row."""
        job, row_id = self._job, uuid.uuid4().hex
        job.write(INSERT, [row_id, job.row["chat_id"], n, given, job.attempt, os.getpid()])
        # From its second row on, this run has committed a step, and still holds the lease.
        if self._has_written:
            os.write(1, b"step\n")
        self._has_written = True
        return row_id


def in_a_thread(job: Job) -> None:
    run, result = Run(job), job.row["body"]
    for n in range(1, STEPS + 1):
        if n == SLEEP_BEFORE:
            job.sleep(0.2)
        elif n == SIGNAL_BEFORE:
            approval = job.wait_for_signal("approval", timeout=3600)
            result = f"{result} {approval.value} from {approval.sender}"
        result = job.step("row", partial(run.write, n, result))
    run.write(STEPS + 1, result)


async def in_a_task(job: AsyncJob) -> None:
    async def write(n: int, given: str) -> str:
        return run.write(n, given)

    run, result = Run(job), job.row["body"]
    for n in range(1, STEPS + 1):
        if n == SLEEP_BEFORE:
            await job.sleep(0.2)
        elif n == SIGNAL_BEFORE:
            approval = await job.wait_for_signal("approval", timeout=3600)
            result = f"{result} {approval.value} from {approval.sender}"
        result = await job.step("row", partial(write, n, result))
    run.write(STEPS + 1, result)


options = {"concurrency": 8, "lease_seconds": 2}
if kind == "asyncio":
    db = AsyncClient(namespace=namespace)
    asyncio.run(db.worker("questions", "agent", in_a_task, **options).run())
else:
    Client(namespace=namespace).worker("questions", "agent", in_a_thread, **options).run()
