"""Returns the results of concurrent steps and waits in the order in which they were stored.

Tasks that get their results in the same order make the same calls. So a race has the same winner
in every run, and a repeated name gets the same number. Threads get no such order, because nothing
tells when a thread has reacted to a result.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable

from ._calls import Call, Wait
from ._errors import Waiting
from ._lease import Lease

# asyncio cannot tell when all tasks wait. Each nested `gather` or `wait` takes up to three rounds.
_REACTION_ROUNDS = 32


async def reaction() -> None:
    """Lets the other tasks run until they wait for something else than each other."""
    for _ in range(_REACTION_ROUNDS):
        await asyncio.sleep(0)


async def watch_reaction(cause: Callable[[], None], note: Callable[[bool], None]) -> None:
    """Calls `cause`, and lets the tasks react. `note` gets True before each part of that reaction,
    and False after it.

    The loop runs callbacks in the order in which they were scheduled. So the effects of `cause`
    stay between the two notes of each round, and the effects of timers and sockets stay outside.
    """
    loop, has_ended = asyncio.get_running_loop(), asyncio.Event()

    def repeat(is_reaction: bool, rounds: int) -> None:
        note(is_reaction)
        if rounds > 1:
            loop.call_soon(repeat, is_reaction, rounds - 1)
        elif not is_reaction:
            has_ended.set()

    loop.call_soon(repeat, True, _REACTION_ROUNDS)
    cause()
    loop.call_soon(repeat, False, _REACTION_ROUNDS)
    await has_ended.wait()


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
        #: The number of running queries and downloads.
        self.reads = 0
        #: The tasks of the pending steps, by their names.
        self.step_tasks: dict[str, asyncio.Task[object]] = {}
        #: Those steps that are cancelled in reaction to a result, or may be in the current one.
        self.losers: set[str] = set()
        self._positions: dict[str, int] = {}
        self._pending: list[Call] = []
        self._task: asyncio.Task[None] | None = None

    @property
    def is_empty(self) -> bool:
        return not self._pending

    def open_wait(self, name: str | None) -> Wait | None:
        """Returns the pending wait with this record, unless it is dropped."""
        waits = (each for each in self._pending if isinstance(each, Wait) and name in each.names)
        return next((each for each in waits if not each.is_dropped), None)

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
            if self._lease.is_interrupted or isinstance(call.error, Waiting):
                call.ignore_failure()
        if call.error:
            raise call.error

    async def _serve(self) -> None:
        while await self._settle():
            calls = [each for each in self._pending if not each.is_dropped]
            waits = [each for each in calls if isinstance(each, Wait)]
            outlived = [each for each in waits if each.round < self.round]
            finished = [each for each in calls if self.winner(each) is not None]
            first = min(finished, key=self._position, default=None)
            # A read has delayed such a wait in the run that has stored it, so it does in each run.
            if first and not (self.reads and first in outlived):
                await self._return(first)
            elif waits and not self._is_busy():
                await self._finish_one(waits)
            else:
                await self.changed.wait()

    def _position(self, call: Call) -> int:
        return min(self._positions[name] for name in call.names if name in self._positions)

    async def _return(self, call: Call) -> None:
        self.round += 1
        tasks = self.step_tasks.copy()
        self.losers |= tasks.keys()
        call.ended.set()
        if tasks:
            await self._settle()
            self.losers -= {name for name, task in tasks.items() if not task.cancelling()}

    async def _settle(self) -> bool:
        """Lets the handler react to its results so far. Returns true if calls are pending."""
        while self._pending:
            self.changed.clear()
            await reaction()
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
                await self._send(waits)
            except (Exception, Waiting) as error:
                for wait in waits:
                    wait.fail(error)
