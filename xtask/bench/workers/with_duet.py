"""Answers questions with Duet's SDK. Arguments: the URLs, a user, a password, the concurrency."""

import asyncio
import sys

import model

from duetdb import AsyncClient, AsyncJob

REPLY = """INSERT INTO chat.messages (id, chat_id, author, reply_to, body)
           VALUES ($1, $2, 'agent', $3, $4)"""


async def reply(job: AsyncJob) -> None:
    text = await model.answer(job.row["body"], lambda tokens: job.stream(tokens, "chat.tokens"))
    question = job.row["id"]
    job.write(REPLY, [f"{question}-answer", job.row["chat_id"], question, text])


async def main(urls: str, user: str, password: str, concurrency: str) -> None:
    async with AsyncClient(urls, user=user, password=password) as db:
        await db.sql("SELECT 1")
        print("ready", file=sys.stderr, flush=True)
        worker = db.worker("chat.questions", "agent", reply, concurrency=int(concurrency))
        await worker.run(signals=False)


asyncio.run(main(*sys.argv[1:]))
