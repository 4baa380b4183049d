"""The calls of steps and waits that have not returned yet."""

import asyncio
from collections.abc import Mapping
from typing import TypeAlias

from ._writes import Writes

#: The options of the statement WAIT, by the names of the records.
Options: TypeAlias = Mapping[str, Mapping[str, object]]


class Call:
    """A call of the current task, by the name of its record. A race has several."""

    def __init__(self, *names: str) -> None:
        self.names = names
        #: Set when the call is to return its result, or to raise `error`.
        self.ended = asyncio.Event()
        self.error: BaseException | None = None
        self._task = asyncio.current_task()

    @property
    def is_dropped(self) -> bool:
        """True if the call is to get no result."""
        return False

    def fail(self, error: BaseException) -> None:
        """Lets the call raise this error, unless it has ended."""
        if not self.ended.is_set():
            self.error = error
            self.ended.set()

    def ignore_failure(self) -> None:
        """Keeps asyncio from logging the task's exception if the handler does not retrieve it."""
        if self._task:
            self._task.add_done_callback(lambda task: task.cancelled() or task.exception())


class Wait(Call):
    """A wait, a sleep or a race. `owner` has the writes of its caller, the handler or a tool."""

    def __init__(self, options: Options, round: int, owner: Writes) -> None:
        super().__init__(*options)
        self.options = options
        #: The signals that it waits for, by the names of their records.
        self.signals = {name: str(it["signal"]) for name, it in options.items() if "signal" in it}
        #: The number of results that the handler had got before this call.
        self.round = round
        self._owner = owner

    @property
    def is_dropped(self) -> bool:
        return self._owner.is_closed
