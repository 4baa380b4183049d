"""A worker for test_child_kills.py. It prints a line whenever a kill would interrupt a job."""

import asyncio
import os
import sys
import uuid

from duetdb import AsyncClient, AsyncJob, Client, Job

namespace, kind, count = sys.argv[1:]


def task(job: AsyncJob | Job, n: int) -> tuple[str, str, str, object]:
    """Returns the arguments of a spawn."""
    if n % 10 == 9:
        os.write(1, b"spawn\n")
    return "part", "questions", "agent", {"chat_id": job.key, "n": n}


def write_part(job: AsyncJob | Job) -> str:
    """Inserts a row and returns its id. The id is random, so a repetition would add a row."""
    row = [row_id := uuid.uuid4().hex, job.row["chat_id"], job.row["n"], job.attempt]
    job.write("INSERT INTO parts (id, chat_id, n, attempt) VALUES ($1, $2, $3, $4)", row)
    os.write(1, b"child\n")
    return row_id


def write_total(job: AsyncJob | Job, results: list[str]) -> None:
    row = [job.key, results, job.attempt]
    job.write("INSERT INTO totals (chat_id, results, attempt) VALUES ($1, $2, $3)", row)


def in_a_thread(job: Job) -> str | None:
    if job.parent:
        return write_part(job)
    children = [job.spawn(*task(job, n)) for n in range(int(count))]
    return write_total(job, job.join(children))


async def in_a_task(job: AsyncJob) -> str | None:
    if job.parent:
        return write_part(job)
    children = [await job.spawn(*task(job, n)) for n in range(int(count))]
    return write_total(job, await job.join(children))


options = {"concurrency": 8, "lease_seconds": 2}
if kind == "asyncio":
    db = AsyncClient(namespace=namespace)
    asyncio.run(db.worker("questions", "agent", in_a_task, **options).run())
else:
    Client(namespace=namespace).worker("questions", "agent", in_a_thread, **options).run()
