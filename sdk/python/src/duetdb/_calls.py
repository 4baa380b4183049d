"""The calls of steps and waits that have not returned yet."""

import asyncio
from collections.abc import Mapping
from typing import TypeAlias

from ._writes import Writes

#: The options of the statement WAIT, by the names of the records.
Options: TypeAlias = Mapping[str, Mapping[str, object]]


def is_racing(task: asyncio.Task[object] | None) -> bool:
    """Returns true if `asyncio.wait` or `as_completed` awaits a task that is not cancelled."""
    # No public method shows their callbacks, `_on_completion` and `_handle_completion`.
    callbacks = getattr(task, "_callbacks", None) or []
    names = (getattr(callback, "__name__", "") for callback, _ in callbacks)
    return bool(task and not task.cancelling()) and any(it.endswith("_completion") for it in names)


class Call:
    """A call of the current task, by the name of its record. A race has several."""

    def __init__(self, *names: str) -> None:
        self.names = names
        #: Set when the call is to return its result, or to raise `error`.
        self.ended = asyncio.Event()
        self.error: BaseException | None = None
        self._task = asyncio.current_task()

    def has_lost(self) -> bool:
        """Returns true if the call is to get no result for now."""
        return False

    def ignore_failure(self) -> None:
        """Keeps asyncio from logging the task's exception if the handler does not retrieve it."""
        if self._task:
            self._task.add_done_callback(lambda task: task.cancelled() or task.exception())


class Wait(Call):
    """A wait, a sleep or a race. `owner` has the writes of its caller, the handler or a tool."""

    def __init__(self, name: str, options: Options, round: int, owner: Writes) -> None:
        super().__init__(*options)
        self.name = name
        self.options = options
        #: The number of results that the handler had got before this call.
        self.round = round
        self._owner = owner
        self._was_awaited = self._is_awaited_directly()
        #: True if its task has been in a race, which it may have lost.
        self.has_raced = is_racing(self._task)

    def is_left(self) -> bool:
        """Returns true if nothing awaits its task since the end of a race."""
        return self.has_raced and not getattr(self._task, "_callbacks", None)

    def has_lost(self) -> bool:
        """Returns true if its owner has ended, or has stopped awaiting it."""
        self.has_raced = self.has_raced or is_racing(self._task)
        is_awaited = self._is_awaited_directly()
        self._was_awaited |= is_awaited
        return self._owner.is_closed or (self._was_awaited and not is_awaited)

    def _is_awaited_directly(self) -> bool:
        # A task with further code must go on, because it can pass its result on in other ways.
        function = getattr(self._task and self._task.get_coro(), "__qualname__", "")
        # `asyncio.wait` removes its callback from the losers. No public method shows that.
        return function.startswith("AsyncJob.") and bool(getattr(self._task, "_callbacks", None))
