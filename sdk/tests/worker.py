"""A worker for test_kills.py. It prints a line at each step, at which the test may kill it."""

import asyncio
import os
import sys

from duetdb import AsyncClient, Client

REPLY = "INSERT INTO messages (chat_id, author, reply_to, body) VALUES ($1, 'agent', $2, $3)"
namespace, kind = sys.argv[1:]


def words(job):
    for word in [job.row["body"], " for ", job.user, f" by {os.getpid()}"]:
        os.write(1, b"token\n")
        yield word


def reply(job, text):
    job.write(REPLY, [job.row["chat_id"], job.row["id"], text])
    os.write(1, b"answer\n")


async def answer(job):
    async def model():
        for word in words(job):
            yield word
            await job.query("SELECT count(*) FROM tokens WHERE question = $1", [job.row["id"]])

    reply(job, await job.stream(model(), "tokens"))


options = {"concurrency": 8, "lease_seconds": 2}
if kind == "asyncio":
    db = AsyncClient(namespace=namespace)
    asyncio.run(db.worker("questions", "agent", answer, **options).run())
else:
    Client(namespace=namespace).worker(
        "questions", "agent", lambda job: reply(job, job.stream(words(job), "tokens")), **options
    ).run()
