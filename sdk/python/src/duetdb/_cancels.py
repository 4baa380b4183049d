"""Tells the running handlers of a worker that their messages are cancelled."""

import asyncio
import time
from collections.abc import Iterator
from contextlib import contextmanager

from ._api import Api
from ._errors import is_transient
from ._lease import Lease
from ._sql import literal, qualified, statement
from ._transport import backoff

# A handler that ends within this time causes no request.
_SHORT_SECONDS = 0.2
_POLL_SECONDS = 5
# The least time from one poll to the next, because a node may be set not to wait.
_PAUSE_SECONDS = 0.1
# The pause after an error that no retry cures, such as a missing right.
_REFUSED_SECONDS = 60


class Cancels:
    """One long poll for all handlers of a run. It is repeated only while one of them takes long."""

    def __init__(self, api: Api, topic: str, group: str) -> None:
        self._api = api
        self._topic = topic
        self._group = group
        self._leases: set[Lease] = set()
        self._slow: set[Lease] = set()
        self._has_slow = asyncio.Event()
        # The ends of the cancelled leases in the last response. It can overtake that of a claim.
        self._ends: dict[str, float] = {}
        self._position = 0

    @contextmanager
    def watch(self, lease: Lease) -> Iterator[None]:
        """Passes a cancel of the message on to its lease until the block ends."""

        def note_slow() -> None:
            self._slow.add(lease)
            self._has_slow.set()

        self._leases.add(lease)
        self._tell(lease)
        timer = asyncio.get_running_loop().call_later(_SHORT_SECONDS, note_slow)
        try:
            yield
        finally:
            timer.cancel()
            self._leases.discard(lease)
            self._slow.discard(lease)
            if not self._slow:
                self._has_slow.clear()

    async def run(self) -> None:
        """Works until its task is cancelled."""
        failures = 0
        while True:
            await self._has_slow.wait()
            next_at = time.monotonic() + _PAUSE_SECONDS
            try:
                await self._poll()
                failures = 0
            except Exception as error:
                pause = backoff(failures) if is_transient(error) else _REFUSED_SECONDS
                failures, next_at = failures + 1, time.monotonic() + pause
            await asyncio.sleep(next_at - time.monotonic())

    async def _poll(self) -> None:
        sql = f"""SHOW CANCELLED {qualified(self._topic)} GROUP {literal(self._group)}
                  WITH (after = $1, timeout_seconds = $2)"""
        query = statement(sql, [self._position, _POLL_SECONDS])
        request = self._api.request(query, {}, is_background=True, is_poll=True)
        request.timeout, request.retry_for = _POLL_SECONDS + 3, 0
        rows = await self._api.result(request)
        now = time.monotonic()
        self._ends = {row["lease_id"]: now + row["remaining_ms"] / 1000 for row in rows}
        self._position = max((row["position"] for row in rows), default=0)
        for lease in self._leases:
            self._tell(lease)

    def _tell(self, lease: Lease) -> None:
        if lease.id in self._ends:
            lease.cancel(self._ends[lease.id] - time.monotonic())
