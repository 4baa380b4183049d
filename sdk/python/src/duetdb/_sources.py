"""Reads the tokens of an answer until they end, or until the job is cancelled or closed."""

import asyncio
from collections.abc import AsyncIterable, Iterable

from ._tokens import TokenWriter


async def read_async(tokens: AsyncIterable[object], writer: TokenWriter) -> None:
    """Adds the tokens to the writer. A source that has to stop gets CancelledError."""
    lease, scope = writer.lease, asyncio.timeout(None)
    if lease.is_interrupted:
        return
    try:
        async with scope:
            with lease.at_interrupt(lambda: scope.reschedule(0)):
                async for token in tokens:
                    if lease.is_interrupted:
                        break
                    writer.add(token)
    except Exception:
        if not lease.is_interrupted:
            raise


def read_blocking(tokens: Iterable[object], writer: TokenWriter) -> None:
    """Adds the tokens to the writer. It stops only at a token, as a thread cannot be woken."""
    lease = writer.lease
    if lease.is_interrupted:
        return
    try:
        for token in tokens:
            if lease.is_interrupted:
                break
            writer.add(token)
    except Exception:
        if not lease.is_interrupted:
            raise
