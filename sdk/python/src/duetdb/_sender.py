"""Sends the tokens of all answers of a worker together."""

import asyncio
import time

from ._errors import from_body, is_transient
from ._lease import Lease
from ._request import Request
from ._tokens import PAUSE_SECONDS, Target, TokenWriter, Write
from ._tracing import untraced
from ._transcript import Stream
from ._transport import Transport

_APPEND = "/v1/api/tables/append"
# A request ends with the write that reaches one of these. So it has fewer than 500 writes and
# 2,000 rows, and less than 1 MiB.
_REQUEST_WRITES = 499
_REQUEST_ROWS = 1500
_REQUEST_BYTES = 256 * 1024
# For this long, new answers do not ask again whether a table is an ordinary one.
_DURABLE_KEPT_SECONDS = 10


class Sender:
    """Keeps one request in flight, and begins one at most every 40 ms unless rows are left over.

    While tokens flow, its task looks at all writers in each round. So a token costs no more than an
    append to a list, in any thread.
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._loop = asyncio.get_running_loop()
        # Other threads add to it, so iterate over copies.
        self._writers: list[TokenWriter] = []
        # True if the task will look at the writers again.
        self._is_awake = False
        self._is_closed = False
        self._task: asyncio.Task[None] | None = None
        self._next_round_at = 0.0
        # The processes that have accepted rows since the answers were last repeated.
        self._epochs: set[str] = set()
        self._durable_until: dict[str, float] = {}

    def writer(self, lease: Lease, target: Target, stream: Stream) -> TokenWriter:
        """Returns a writer, whose rows are sent until the handler ends. Any thread can call it."""
        writer = TokenWriter(lease, target, stream, self._wake)
        writer.is_durable = time.monotonic() < self._durable_until.get(target.table, 0)
        self._writers.append(writer)
        return writer

    def close(self) -> None:
        """Stops sending."""
        self._is_closed = True
        if self._task:
            self._task.cancel()

    def _wake(self) -> None:
        if not self._is_awake:
            self._is_awake = True
            self._loop.call_soon_threadsafe(self._start)

    def _start(self) -> None:
        if not self._is_closed and (self._task is None or self._task.done()):
            # The requests serve all jobs, so they must not join the trace of the one that woke it.
            self._task = asyncio.create_task(self._run(), context=untraced())

    async def _run(self) -> None:
        while True:
            await asyncio.sleep(self._next_round_at - time.monotonic())
            # A token either comes before the look at the writers, or wakes the sender again.
            self._is_awake = False
            due = self._due()
            if not due:
                return
            self._is_awake = True
            await self._round(due)

    def _due(self) -> list[TokenWriter]:
        """Returns the writers that have something to send, and drops those of ended handlers."""
        due = []
        for writer in self._writers[:]:
            if writer.lease.writes.is_closed:
                self._writers.remove(writer)
            elif writer.is_due:
                due.append(writer)
        return due

    async def _round(self, due: list[TokenWriter]) -> None:
        """Sends one write for each writer."""
        batch: list[tuple[TokenWriter, Write]] = []
        rows, size, has_more = 0, 0, False
        for writer in due:
            if write := writer.take():
                batch.append((writer, write))
                rows, size = rows + write.end - write.start, size + len(write.json)
                has_more |= write.has_more
            if len(batch) >= _REQUEST_WRITES or rows >= _REQUEST_ROWS or size >= _REQUEST_BYTES:
                await self._send(batch)
                batch, rows, size = [], 0, 0
        if batch:
            await self._send(batch)
        if has_more:
            self._next_round_at = 0

    async def _send(self, batch: list[tuple[TokenWriter, Write]]) -> None:
        self._next_round_at = time.monotonic() + PAUSE_SECONDS
        body = b'{"writes":[%b]}' % b",".join(write.json for _, write in batch)
        request = Request("POST", _APPEND, {"content": body}, is_background=True, is_urgent=True)
        request.timeout = batch[0][0].lease.timeout
        try:
            response = await self._transport.json(request)
            epoch, durable = response["epoch"], set(response.get("durable", ()))
            alive = {epoch, *response.get("linked", ())}
            failed = {each["write"]: from_body(each) for each in response.get("failed", ())}
        except Exception as error:
            for writer, _ in batch:
                if is_transient(error):
                    writer.refuse(error)
                else:
                    # A proxy may refuse the route. With any other cause, each answer gets its own
                    # error from its own request.
                    writer.fall_back()
            return
        if not self._epochs <= alive:
            self._epochs.clear()
            for writer in self._writers[:]:
                writer.rewind()
        self._epochs.add(epoch)
        for at, (writer, write) in enumerate(batch):
            if at in failed:
                writer.refuse(failed[at])
            elif at in durable:
                self._durable_until[writer.table] = time.monotonic() + _DURABLE_KEPT_SECONDS
                writer.fall_back()
            else:
                writer.accept(write)
