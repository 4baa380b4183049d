"""Runs jobs with steps in Absurd. steps.py gives the arguments.

The jobs of one client of Absurd would share a connection and commit one after the other, so each
place for a job has a client of its own.
"""

import sys
from contextlib import nullcontext
from functools import partial
from threading import Thread

import psycopg
from absurd_sdk import Absurd, TaskContext
from steps_job import BODY, STEPS, count_step

kind, url, schema, concurrency = sys.argv[1:]
INSERT = f"INSERT INTO {schema}.written (job, step, body) VALUES (%s, %s, %s)"


def work() -> None:
    db = psycopg.connect(url, autocommit=True)
    absurd = Absurd(db, schema)

    def write(job: int, step: int) -> int:
        count_step()
        db.execute(INSERT, [job, step, BODY])
        return step

    @absurd.register_task("job")
    def handle(job: int, context: TaskContext) -> None:
        for step in range(STEPS):
            # Only a transaction commits the row together with the step's result, as Duet does.
            with db.transaction() if kind == "absurd_atomic" else nullcontext():
                context.step(f"step-{step}", partial(write, job, step))

    absurd.start_worker()


for _ in range(int(concurrency)):
    Thread(target=work).start()
