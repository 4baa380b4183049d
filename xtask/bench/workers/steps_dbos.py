"""Runs jobs with steps in DBOS. steps.py gives the arguments."""

import os
import signal
import sys

from dbos import DBOS, SQLAlchemyDatasource
from sqlalchemy import text
from steps_job import BODY, STEPS, count_step

url, schema, concurrency = sys.argv[1], sys.argv[2], int(sys.argv[3])
INSERT = text(f"INSERT INTO {schema}.written (job, step, body) VALUES (:job, :step, :body)")
# With the default of a second, free places could stay empty for that long.
POLL_SECONDS = min(0.01 * concurrency, 0.1)
# Many jobs exhaust the default of 20. Both pools must fit into PostgreSQL's 300 connections.
POOL_SIZE = min(max(concurrency, 20), 128)

DBOS(
    config={
        "name": "bench",
        "system_database_url": url,
        "log_level": "WARNING",
        "sys_db_pool_size": POOL_SIZE,
    }
)
source = SQLAlchemyDatasource.create(url, engine_kwargs={"pool_size": POOL_SIZE})


@source.transaction(isolation_level="READ COMMITTED")
def write(job: int, step: int) -> int:
    count_step()
    source.sql_session().execute(INSERT, {"job": job, "step": step, "body": BODY})
    return step


@DBOS.workflow(name="job")
def handle(job: int) -> None:
    for step in range(STEPS):
        write(job, step)


DBOS.launch()
DBOS.register_queue(schema, worker_concurrency=concurrency, polling_interval_sec=POLL_SECONDS)
# The tables of DBOS exist now, so steps.py can add jobs.
os.write(1, b".")
signal.pause()
