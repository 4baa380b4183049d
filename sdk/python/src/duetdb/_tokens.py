"""Writes the tokens of an answer to a table while the model produces them."""

import asyncio
import time
from collections.abc import Iterator, Mapping

from ._json import join_surrogates
from ._lease import Lease
from ._sql import identifier, qualified, statement

# Each write is a commit, so let some tokens gather.
_PAUSE_SECONDS = 0.04
# Far below the limit of a row.
_ROW_CHARACTERS = 100_000


class TokenWriter:
    """Keeps one write in flight, and puts the tokens that arrive meanwhile into the next row."""

    def __init__(
        self,
        lease: Lease,
        table: str,
        user: str | None,
        question: object,
        columns: Mapping[str, object],
        numbers: Iterator[int],
    ) -> None:
        self._lease = lease
        self._user = user
        self._question = question
        self._further = list(columns.values())
        # The numbers belong to the lease, so that a second stream continues the first.
        self._numbers = numbers
        names = ["question", "attempt", "n", "text", *map(identifier, columns)]
        values = ", ".join(f"${at + 1}" for at in range(len(names)))
        self._sql = f"""INSERT INTO {qualified(table)} ({", ".join(names)})
                        VALUES ({values}) ON CONFLICT DO NOTHING"""
        self._tokens: list[str] = []
        self._unsent = ""
        # The first half of a surrogate pair, which waits for the next token.
        self._half = ""
        self._next_write_at = 0.0
        self._writing: asyncio.Task[None] | None = None

    async def add(self, token: str) -> None:
        """Adds a token without waiting. Raises the error of an earlier write."""
        if not isinstance(token, str):
            raise TypeError(f"a token must be a str, not {type(token).__name__}")
        token, self._half = self._half + token, ""
        if "\ud800" <= token[-1:] <= "\udbff":
            token, self._half = token[:-1], token[-1]
        self._append(token)

    def _append(self, token: str) -> None:
        self._lease.check()
        token = join_surrogates(token)
        self._tokens.append(token)
        self._unsent += token
        if self._writing and self._writing.done():
            self._writing.result()
            self._writing = None
        self._writing = self._writing or asyncio.create_task(self._write())

    async def finish(self) -> str:
        """Waits for the last write, and returns the whole text."""
        if self._half:
            self._append(self._half)
        if self._writing:
            await self._writing
        return "".join(self._tokens)

    async def aclose(self) -> None:
        """Stops writing."""
        if self._writing:
            self._writing.cancel()
            await asyncio.gather(self._writing, return_exceptions=True)

    async def _write(self) -> None:
        lease = self._lease
        while self._unsent:
            await asyncio.sleep(max(0, self._next_write_at - time.monotonic()))
            self._next_write_at = time.monotonic() + _PAUSE_SECONDS
            text, self._unsent = self._unsent[:_ROW_CHARACTERS], self._unsent[_ROW_CHARACTERS:]
            params = [self._question, lease.id, next(self._numbers), text, *self._further]
            await lease.write(statement(self._sql, params, self._user))
