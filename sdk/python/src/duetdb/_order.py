"""Returns the results of concurrent steps and waits in the order in which they were stored.

Tasks that get their results in the same order make the same calls. So a race has the same winner
in every run, and a repeated name gets the same number. Threads get no such order, because nothing
tells when a thread has reacted to a result.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress

from ._calls import Call, Wait
from ._errors import Waiting
from ._lease import Lease

# asyncio cannot tell when all tasks wait. Each nested `gather` or `wait` takes up to three rounds.
_REACTION_ROUNDS = 32
# asyncio has no event for a task that is awaited again. This delays a result, but changes none.
_LOSER_POLL_SECONDS = 0.05


class Order:
    """The pending calls of one run. It passes the waits to `send` when nothing else can go on."""

    def __init__(
        self,
        lease: Lease,
        is_busy: Callable[[], bool],
        send: Callable[[list[Wait]], Awaitable[None]],
    ) -> None:
        self._lease = lease
        self._is_busy = is_busy
        self._send = send
        #: Held during each request, so that the responses arrive in the stored order.
        self.requests = asyncio.Lock()
        #: Set when a call has begun or ended, to which the handler may react.
        self.changed = asyncio.Event()
        #: The number of results that it has returned.
        self.round = 0
        self._positions: dict[str, int] = {}
        self._pending: list[Call] = []
        self._task: asyncio.Task[None] | None = None

    @property
    def is_empty(self) -> bool:
        return not self._pending

    def extend(self, names: Iterable[str]) -> None:
        """Notes that these records have finished after all known ones."""
        for name in names:
            self._positions.setdefault(name, len(self._positions))

    async def turn(self, call: Call) -> None:
        """Returns once the call has a result, and the handler has reacted to all earlier ones."""
        self._pending.append(call)
        self.changed.set()
        if self._task is None or self._task.done():
            self._task = asyncio.create_task(self._serve())
        try:
            await self._lease.during_handler(call.ended.wait)
        finally:
            self._pending.remove(call)
            self.changed.set()
            if self._lease.is_interrupted:
                call.ignore_failure()
        if call.error:
            raise call.error

    async def _serve(self) -> None:
        while await self._settle():
            calls = [each for each in self._pending if not each.has_lost()]
            if finished := [each for each in calls if each.name in self._positions]:
                self.round += 1
                min(finished, key=lambda each: self._positions[each.name]).ended.set()
            elif calls and not self._is_busy():
                await self._finish_one([each for each in calls if isinstance(each, Wait)])
            else:
                has_losers = len(calls) < len(self._pending)
                with suppress(TimeoutError):
                    async with asyncio.timeout(_LOSER_POLL_SECONDS if has_losers else None):
                        await self.changed.wait()

    async def _settle(self) -> bool:
        """Lets the handler react to its results so far. Returns true if calls are pending."""
        while self._pending:
            self.changed.clear()
            for _ in range(_REACTION_ROUNDS):
                await asyncio.sleep(0)
            if not self.changed.is_set():
                return True
        return False

    async def _finish_one(self, waits: list[Wait]) -> None:
        # The handler may not have seen the result of a request that this one has to wait for.
        was_locked = self.requests.locked()
        async with self.requests:
            if was_locked or self.changed.is_set() or self._is_busy():
                return
            try:
                # The first wait gets a signal. An earlier one may have lost a race unnoticed.
                await self._send(sorted(waits, key=lambda each: -each.round))
            except (Exception, Waiting) as error:
                for wait in waits:
                    wait.error = error
                    wait.ended.set()
