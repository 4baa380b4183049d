"""Answers questions in PostgreSQL, and streams through Redis. Arguments: the URLs of both."""

import asyncio
import sys
import time
from collections.abc import AsyncIterator
from dataclasses import dataclass, field

import asyncpg
import model
from redis.asyncio import Redis

# The same as in Duet's SDK and in the schema of the example.
PAUSE_SECONDS = 0.04
TTL_SECONDS = 300

LEASES_MAX = 100
LEASE = f"""
    UPDATE work SET visible = now() + interval '60 s', attempt = attempt + 1
    WHERE id = ANY (ARRAY(SELECT id FROM work WHERE visible <= now()
                          ORDER BY id LIMIT {LEASES_MAX} FOR UPDATE SKIP LOCKED))
    RETURNING id, attempt, owner, question, chat_id, body"""
REPLY = """
    WITH done AS (DELETE FROM work WHERE id = $1 AND attempt = $2 RETURNING *)
    INSERT INTO messages (owner, id, chat_id, author, reply_to, body)
    SELECT owner, question || '-answer', chat_id, 'agent', question, $3 FROM done"""


@dataclass(eq=False)
class Answer:
    """An answer that is being streamed."""

    key: str
    question: str
    attempt: int
    tokens: list[str] = field(default_factory=list)
    sent_tokens: int = 0
    sent_rows: int = 0


class Sender:
    """Sends the new tokens of all answers in one pipeline, at most once in each pause."""

    def __init__(self, redis: Redis) -> None:
        self._redis = redis
        self._unsent: set[Answer] = set()
        self._has_unsent = asyncio.Event()
        # Set when Redis has accepted the next pipeline, and the one that is in flight.
        self._next_accepted = asyncio.Event()
        self._last_accepted = asyncio.Event()

    async def stream(self, answer: Answer, tokens: AsyncIterator[str]) -> str:
        """Returns the whole text when Redis has accepted it."""
        async for token in tokens:
            answer.tokens.append(token)
            self._unsent.add(answer)
            self._has_unsent.set()
        await (self._next_accepted if answer in self._unsent else self._last_accepted).wait()
        return "".join(answer.tokens)

    async def run(self) -> None:
        """Sends until it is cancelled."""
        while True:
            await self._has_unsent.wait()
            self._has_unsent.clear()
            next_at = time.monotonic() + PAUSE_SECONDS
            answers, self._unsent = self._unsent, set()
            self._last_accepted, self._next_accepted = self._next_accepted, asyncio.Event()
            pipeline = self._redis.pipeline(transaction=False)
            for answer in answers:
                text = "".join(answer.tokens[answer.sent_tokens :])
                row = ("question", answer.question, "attempt", answer.attempt)
                row += ("n", answer.sent_rows, "text", text)
                pipeline.execute_command("XADD", answer.key, "*", *row)
                if answer.sent_rows == 0:
                    pipeline.expire(answer.key, TTL_SECONDS)
                answer.sent_tokens, answer.sent_rows = len(answer.tokens), answer.sent_rows + 1
            await pipeline.execute()
            self._last_accepted.set()
            await asyncio.sleep(next_at - time.monotonic())


async def main(postgres_url: str, redis_url: str) -> None:
    leases, replies = await asyncpg.connect(postgres_url), await asyncpg.connect(postgres_url)
    sender, replying, asked = Sender(Redis.from_url(redis_url)), asyncio.Lock(), asyncio.Event()

    async def reply(job: asyncpg.Record) -> None:
        answer = Answer(f"tokens:{job['owner']}", job["question"], job["attempt"])
        text = await model.answer(job["body"], lambda tokens: sender.stream(answer, tokens))
        async with replying:
            await replies.execute(REPLY, job["id"], job["attempt"], text)

    await leases.add_listener("work", lambda *_: asked.set())
    print("ready", file=sys.stderr, flush=True)
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(sender.run())
        while True:
            await asked.wait()
            asked.clear()
            jobs = await leases.fetch(LEASE)
            for job in jobs:
                tasks.create_task(reply(job))
            if len(jobs) == LEASES_MAX:
                asked.set()


asyncio.run(main(*sys.argv[1:]))
