"""Runs jobs with steps in Duet. steps.py gives the arguments."""

import asyncio
import sys
from functools import partial

from steps_job import BODY, STEPS, count_step

from duetdb import AsyncClient, AsyncJob, Client, Job

kind, urls, user, password, schema, concurrency = sys.argv[1:]
INSERT = f"INSERT INTO {schema}.written (job, step, body) VALUES ($1, $2, $3)"


def write(job: Job | AsyncJob, step: int) -> int:
    count_step()
    job.write(INSERT, [job.row["id"], step, BODY])
    return step


def handle(job: Job) -> None:
    for step in range(STEPS):
        job.step(f"step-{step}", partial(write, job, step))


async def handle_async(job: AsyncJob) -> None:
    for step in range(STEPS):
        await job.step(f"step-{step}", partial(write, job, step))


async def work() -> None:
    async with AsyncClient(urls, user=user, password=password) as db:
        await db.worker(f"{schema}.work", "agent", handle_async, concurrency=int(concurrency)).run()


if kind == "async":
    asyncio.run(work())
else:
    with Client(urls, user=user, password=password) as db:
        db.worker(f"{schema}.work", "agent", handle, concurrency=int(concurrency)).run()
