"""Stands in for a language model. ../src/compare/answers/text.rs checks its text.

A question begins with the number of tokens, and with `streamed` or `plain`. The first token is the
time at which the answer began, in microseconds, and the others follow from it.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable

INTERVAL_SECONDS = 0.02


def token(began_us: int, number: int) -> str:
    """Returns one token of an answer."""
    return f"{(began_us + number) % 10_000:04} " if number else f"{began_us} "


async def tokens(count: int) -> AsyncIterator[str]:
    """Yields each token when it is due. A busy worker does not slow the model down."""
    began_us, began = time.time_ns() // 1_000, time.monotonic()
    for number in range(count):
        if (pause := began + number * INTERVAL_SECONDS - time.monotonic()) > 0:
            await asyncio.sleep(pause)
        yield token(began_us, number)


async def answer(question: str, stream: Callable[[AsyncIterator[str]], Awaitable[str]]) -> str:
    """Returns the text of the answer. A plain one takes as long, but does not call `stream`."""
    length, kind, _ = question.split(" ", 2)
    count = int(length)
    if kind == "streamed":
        return await stream(tokens(count))
    began_us = time.time_ns() // 1_000
    await asyncio.sleep((count - 1) * INTERVAL_SECONDS)
    return "".join(token(began_us, number) for number in range(count))
