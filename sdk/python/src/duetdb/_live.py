"""Follows the rows of a table, and resumes on any node."""

import asyncio
from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass, field
from typing import Literal, TypedDict, cast
from urllib.parse import quote

import httpx
from httpx_sse import EventSource

from ._api import Api
from ._errors import Error, from_body
from ._json import loads
from ._request import Request
from ._sql import equalities
from ._transport import backoff
from ._values import Row, decode_row

Kind = Literal["row", "ready", "insert", "update", "delete", "reset"]

# The silence that ends a stream without a probe.
_SILENCE_SECONDS = 25.0


class Query(TypedDict, total=False):
    """Selects the rows that a client follows."""

    #: The values that columns must have, or a condition in SQL.
    where: Mapping[str, object] | str
    columns: Sequence[str]
    #: Begin with only the last rows in the order of the primary key.
    last: int


@dataclass(frozen=True)
class Change:
    """An event of a table. docs/reference/live.md describes the kinds."""

    kind: Kind
    row: Row = field(default_factory=dict)
    #: Identifies the row.
    key: str = ""
    #: The opaque `after` with which a later `follow` continues behind this event, if it can.
    position: str | None = None
    #: True if further changes of the same commit follow.
    more: bool = False

    @property
    def log_index(self) -> int | None:
        """The log index of an event with a position. It means nothing for a table in memory."""
        return int(self.position.partition("-")[0], 16) if self.position else None


async def follow(
    api: Api, table: str, query: Query, after: str | None
) -> AsyncGenerator[Change, None]:
    """Yields the events of a table until an error occurs that no retry can cure."""
    table = api.name(table)
    path = f"/v1/api/tables/{quote(table, safe='')}/stream"
    # All connections use one request, so that they have the same user.
    request = Request("GET", path, {"params": _parameters(query)}, is_background=True, is_poll=True)
    request.timeout, request.stream_silence = 10, _SILENCE_SECONDS
    # A subscription outlives the span in which it begins.
    request.traceparent = None
    failures, has_begun, has_first_rows = 0, False, False
    while True:
        api.transport.check_user(request.bearer)
        request.headers = {"Last-Event-ID": after} if after else {}
        try:
            async with aclosing(_connection(api, table, request)) as changes:
                async for change in changes:
                    api.transport.check_user(request.bearer)
                    if has_first_rows:
                        # The earlier connection broke before `ready`, so its rows come again.
                        has_first_rows = False
                        yield Change("reset")
                    failures, has_begun, after = 0, True, change.position
                    yield change
                    api.transport.check_user(request.bearer)
        except httpx.TransportError:
            pass
        except Error as error:
            is_wrong_url = error.code == "NO_RESPONSE" and not api.transport.has_connected
            if is_wrong_url or not error.retryable:
                raise
        has_first_rows = has_begun and after is None
        await asyncio.sleep(backoff(failures))
        failures += 1


async def live(api: Api, table: str, query: Query) -> AsyncGenerator[list[Row], None]:
    """Yields all rows, at first and after each commit that changes them."""
    rows: dict[str, Row] = {}
    is_stale = True
    async with aclosing(follow(api, table, query, None)) as changes:
        async for change in changes:
            if change.kind == "reset":
                rows.clear()
            elif change.kind == "delete":
                rows.pop(change.key, None)
            elif change.kind != "ready":
                rows[change.key] = change.row
            is_stale |= change.kind != "ready"
            if is_stale and change.position and not change.more:
                is_stale = False
                yield list(rows.values())


def _parameters(query: Query) -> dict[str, str]:
    parameters = {}
    if (where := query.get("where")) is not None:
        parameters["where"] = where if isinstance(where, str) else equalities(where)
    if (columns := query.get("columns")) is not None:
        parameters["columns"] = ",".join(columns)
    if (last := query.get("last")) is not None:
        parameters["last"] = str(last)
    return parameters


async def _connection(api: Api, table: str, request: Request) -> AsyncGenerator[Change, None]:
    """Yields the events of one connection."""
    async with aclosing(await api.transport.send(request)) as response:
        columns = await api.stream_columns(table, request.bearer)
        async for event in EventSource(response).aiter_sse():
            if event.event == "error":
                error = from_body(event.json())
                if error.code == "TOKEN_EXPIRED":
                    return
                raise error
            if event.event == "reset":
                columns = await api.stream_columns(table, request.bearer)
                yield Change("reset")
            elif event.event == "ready":
                yield Change("ready", position=event.id)
            elif event.event in ("row", "insert", "update", "delete"):
                data, position = loads(event.data), None if event.event == "row" else event.id
                row, more = decode_row(data["row"], columns), data.get("more", False)
                yield Change(cast(Kind, event.event), row, data["key"], position, more)
