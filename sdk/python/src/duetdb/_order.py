"""Returns the results of concurrent steps and waits in the order in which they were stored.

A handler that gets its results in the same order makes the same calls. So a race has the same
winner in every run, and a repeated name gets the same number.
"""

import asyncio
import threading
from collections.abc import Iterable
from contextlib import suppress

# asyncio cannot tell when all tasks wait. Each nested `gather` or `wait` takes up to three rounds.
_REACTION_ROUNDS = 32
# A thread has this long to react to a result. Its next step or wait ends that time.
_REACTION_SECONDS = 0.05


class Order:
    """The results of one run that are stored, but not yet returned."""

    def __init__(self) -> None:
        #: The thread that runs the handler.
        self.home = threading.get_ident()
        self._has_threads = False
        self._positions: dict[str, int] = {}
        # The position and the thread of each pending call.
        self._pending: dict[asyncio.Event, tuple[int, int]] = {}
        self._task: asyncio.Task[None] | None = None
        self._last_thread: int | None = None
        self._has_reacted = asyncio.Event()

    @property
    def is_empty(self) -> bool:
        return not self._pending

    def extend(self, names: Iterable[str]) -> None:
        """Notes that these records were stored after all known ones."""
        for name in names:
            self._positions.setdefault(name, len(self._positions))

    def note_call(self, thread: int) -> None:
        """Notes that a thread has called a step or a wait."""
        self._has_threads |= thread != self.home
        if thread == self._last_thread:
            self._has_reacted.set()

    async def turn(self, name: str, thread: int) -> None:
        """Returns once the handler has reacted to all earlier results that it has asked for."""
        self.extend([name])
        turn = asyncio.Event()
        self._pending[turn] = (self._positions[name], thread)
        if self._task is None or self._task.done():
            self._task = asyncio.create_task(self._deliver())
        try:
            await turn.wait()
        finally:
            del self._pending[turn]

    async def pause(self) -> None:
        """Lets the handler make the calls that follow from its results so far."""
        if self._has_threads:
            await asyncio.sleep(_REACTION_SECONDS)
        await _run_other_tasks()

    async def _deliver(self) -> None:
        await self.pause()
        while self._pending:
            first = min(self._pending, key=self._pending.__getitem__)
            _, self._last_thread = self._pending[first]
            self._has_reacted.clear()
            first.set()
            if self._has_threads:
                with suppress(TimeoutError):
                    async with asyncio.timeout(_REACTION_SECONDS):
                        await self._has_reacted.wait()
            await _run_other_tasks()


async def _run_other_tasks() -> None:
    for _ in range(_REACTION_ROUNDS):
        await asyncio.sleep(0)
