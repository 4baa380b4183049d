"""Returns the results of concurrent steps and waits in the order in which they were stored.

Tasks that get their results in the same order make the same calls. So a race has the same winner
in every run, and a repeated name gets the same number. Threads get no such order, because nothing
tells when a thread has reacted to a result.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress

from ._calls import Call, Wait, is_racing
from ._errors import Waiting
from ._lease import Lease, log

# asyncio cannot tell when all tasks wait. Each nested `gather` or `wait` takes up to three rounds.
_REACTION_ROUNDS = 32
# asyncio has no event for a task that is awaited again. This delays a result, but changes none.
_LOSER_POLL_SECONDS = 0.05
# If only losers with further code wait, the handler has this long to return or to make a call.
# Then the job waits for them, because they can pass their results on without being awaited.
_LEFT_SECONDS = 60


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
        #: The tasks of the pending steps, by their names.
        self.step_tasks: dict[str, asyncio.Task[object]] = {}
        #: Those steps whose race a result has ended, or may end in the current reaction.
        self.losers: set[str] = set()
        self._result_at = time.monotonic()
        self._positions: dict[str, int] = {}
        self._pending: list[Call] = []
        self._task: asyncio.Task[None] | None = None

    @property
    def is_empty(self) -> bool:
        return not self._pending

    def open_wait(self, name: str | None) -> Wait | None:
        """Returns the pending wait with this record, unless it has lost."""
        waits = (each for each in self._pending if isinstance(each, Wait) and name in each.names)
        return next((each for each in waits if not each.has_lost()), None)

    def winner(self, call: Call) -> str | None:
        """Returns the name of the call's record that has finished first, if any has."""
        finished = [name for name in call.names if name in self._positions]
        return min(finished, key=self._positions.__getitem__, default=None)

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
            waits = [each for each in calls if isinstance(each, Wait)]
            are_left = all(each.is_left() for each in waits) and not self._lease.is_interrupted
            is_held = are_left and time.monotonic() < self._result_at + _LEFT_SECONDS
            if finished := [each for each in calls if self.winner(each) is not None]:
                await self._return(min(finished, key=self._position))
            elif waits and not (is_held or self._is_busy()):
                if are_left:
                    log.warning(
                        "the job waits for %r, which has lost a race; cancel it", waits[0].name
                    )
                await self._finish_one(waits)
            else:
                has_losers = is_held or len(calls) < len(self._pending)
                with suppress(TimeoutError):
                    async with asyncio.timeout(_LOSER_POLL_SECONDS if has_losers else None):
                        await self.changed.wait()

    def _position(self, call: Call) -> int:
        return min(self._positions[name] for name in call.names if name in self._positions)

    async def _return(self, call: Call) -> None:
        self.round += 1
        self._result_at = time.monotonic()
        # A raced task passes its cancel on to tasks of its own, as with `gather`.
        tasks = self.step_tasks.copy()
        hidden = tasks.keys() - self.losers - self._racing_steps()
        self.losers |= tasks.keys()
        call.ended.set()
        if self.losers:
            await self._settle()
            self.losers -= self._racing_steps() | {
                it for it in hidden if not tasks[it].cancelling()
            }

    def _racing_steps(self) -> set[str]:
        return {name for name, task in self.step_tasks.copy().items() if is_racing(task)}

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
                await self._send(sorted(waits, key=self._age))
            except (Exception, Waiting) as error:
                for wait in waits:
                    wait.error = error
                    wait.ended.set()

    def _age(self, wait: Wait) -> int:
        return self.round - wait.round if wait.has_raced else 0
