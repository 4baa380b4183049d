"""What a handler gets: one message, and the means to answer it."""

import itertools
import re
from collections.abc import AsyncIterable
from contextlib import aclosing
from dataclasses import dataclass
from typing import Any, Literal

from ._lease import Lease
from ._sql import Params, Result, Statement, statement
from ._tokens import TokenWriter
from ._values import File, Row, decode_row

_WRITE = re.compile(r"\s*(insert|update|delete|merge|publish)\b", re.IGNORECASE)


@dataclass
class Message:
    """A decoded message."""

    #: The row with native values. For the payload `'diff'` it has `before` and `after`.
    row: Row
    #: The owner of the row, or None for a SHARED table.
    user: str | None
    #: The table of the row, or None for a published message.
    table: str | None
    op: Literal["insert", "update", "delete"]
    key: str | None
    #: The number of this attempt, from 1.
    attempt: int
    #: The payload as plain JSON.
    payload: Any
    #: The origin and last error of a dead letter.
    dead_letter: dict[str, Any] | None


async def decode(lease: Lease) -> Message:
    """Converts the cells of a message by the types that its table has."""
    message = lease.message
    payload = message["payload"]
    row = dict(payload) if isinstance(payload, dict) else {}
    table = row.pop("_table") if isinstance(row.get("_table"), str) else None
    if table:
        is_diff = row.keys() == {"before", "after"}
        row.pop("_deleted", None)
        names = (row["after"] or row["before"] or {}) if is_diff else row
        columns = await lease.api.payload_columns(table, names)
        if is_diff:
            row = {side: cells and decode_row(cells, columns) for side, cells in row.items()}
        else:
            row = decode_row(row, columns)
    return Message(
        row=row,
        user=message.get("user"),
        table=table,
        op=message["op"].lower(),
        key=message.get("key"),
        attempt=message["deliveries"],
        payload=payload,
        dead_letter=message.get("dead_letter"),
    )


class AsyncJob(Message):
    """A message that a handler is working on."""

    def __init__(self, message: Message, lease: Lease, writes: list[Statement]) -> None:
        super().__init__(**vars(message))
        self._message = message
        self._lease = lease
        self._writes = writes
        self._token_numbers = itertools.count()

    def write(self, sql: str, params: Params = (), *, as_user: bool = True) -> None:
        """Adds a statement to the transaction that acknowledges the message.

        It runs as the message's user. SHARED tables need `as_user=False`.
        """
        self._lease.check()
        self._writes.append(statement(sql, params, self.user if as_user else None))

    async def query(self, sql: str, params: Params = ()) -> Result:
        """Runs a query now, as the message's user. It does not see the job's writes."""
        if _WRITE.match(sql):
            raise ValueError("use job.write, so that the write commits with the acknowledgement")
        self._lease.check()
        results = await self._lease.api.sql(statement(sql, params, self.user), {})
        return Result(results[-1])

    async def download(self, file: File, table: str | None = None) -> bytes:
        """Returns the content of a file of the message's user, by default in its table."""
        table = table or self.table
        if table is None:
            raise ValueError("the message has no table; pass the table of the file")
        return await self._lease.api.download(table, file, self.user)

    async def stream(
        self, tokens: AsyncIterable[str], into: str, *, question: object = None
    ) -> str:
        """Appends tokens to the table `into` as they arrive, and returns the whole text.

        Each row names the `question`, by default the column `id` of the message.
        """
        async with aclosing(self._writer(into, question)) as writer:
            async for token in tokens:
                await writer.add(token)
            return await writer.finish()

    def _writer(self, table: str, question: object) -> TokenWriter:
        question = self.row.get("id") if question is None else question
        if question is None:
            raise ValueError("the message has no column `id`; pass `question`")
        return TokenWriter(self._lease, table, question, self._token_numbers)
