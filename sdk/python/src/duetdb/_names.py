"""Gives steps and waits names that are the same in each run."""

import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import count
from typing import NamedTuple

from ._values import Row


class WaitNames(NamedTuple):
    """The names of a wait or a race."""

    #: No other call gets these names.
    taken: list[str]
    #: The name of the record of each member. A wait has one member.
    records: list[str]


def base_of(options: Mapping[str, object]) -> str:
    """Returns the name of a single wait with these options, without its prefix and its number."""
    if "signal" in options:
        return f"wait:{options['signal']}"
    return "join" if "children" in options else "sleep"


#: Returns the prefix for the name of a wait, whose records have the given suffixes.
Prefix = Callable[[str, Sequence[str]], str]


class Names:
    """The names that one run has used. Any thread can take and free the name of a step."""

    def __init__(self) -> None:
        #: The records of earlier runs in their stored order, once they are read.
        self.earlier: dict[str, Row] = {}
        self._taken: set[str] = set()
        self._lock = threading.Lock()
        # The base names of the waits that have finished after losing a race, by their names.
        self._late: dict[str, str] = {}

    def __iter__(self) -> Iterator[str]:
        """Yields the taken names from a copy, because other threads change them."""
        return iter(self._taken.copy())

    def first_free(self, name: str) -> str:
        """Returns the first free one of `name`, `name#2` and so on."""
        free, numbers = name, count(2)
        while free in self._taken:
            free = f"{name}#{next(numbers)}"
        return free

    def take(self, name: str) -> str:
        """Same as `first_free`, but no other call gets that name."""
        with self._lock:
            self._taken.add(free := self.first_free(name))
        return free

    def free(self, *names: str) -> None:
        with self._lock:
            self._taken.difference_update(names)

    def free_under(self, prefix: str) -> None:
        self.free(*(each for each in self if each.startswith(prefix)))

    def pass_on(self, name: str, base: str) -> None:
        """Keeps the result of a wait that has lost a race, if it has one, for a later call."""
        if self._is_finished(name):
            self._late[name] = base

    def for_wait(self, prefix: Prefix, base: str) -> WaitNames:
        name = self.take(prefix(base, [""]) + base)
        return WaitNames([name], [self._late_or(name, base, has_begun=False)])

    def for_race(self, prefix: Prefix, name: str, bases: Mapping[str, str]) -> WaitNames:
        """Names the members after the race, unless an earlier run has stored them as single waits.

        `bases` has the base name of each member.
        """
        base, suffixes = f"race:{name}", [f"/{member}" for member in bases]
        race = self.take(prefix(base, suffixes) + base)
        own = [race + suffix for suffix in suffixes]
        if not any(map(self._state, own)) and (adopted := self._adopt(prefix, [*bases.values()])):
            return WaitNames([race, *adopted.taken], adopted.records)
        return WaitNames([race], own)

    def _adopt(self, prefix: Prefix, bases: list[str]) -> WaitNames | None:
        """Takes the names that the members would have as single waits, if any is stored."""
        taken = [self.take(prefix(base, [""]) + base) for base in bases]
        has_begun = any(map(self._state, taken))
        records = [self._late_or(*pair, has_begun) for pair in zip(taken, bases, strict=True)]
        if not any(map(self._state, records)):
            self.free(*taken)
            return None
        ended = [name for name in self.earlier if name in records and self._is_finished(name)]
        for name in ended[1:]:
            self.pass_on(name, bases[records.index(name)])
        return WaitNames(taken, records)

    def _late_or(self, name: str, base: str, has_begun: bool) -> str:
        """Returns the name of the late wait that replaces the wait `name`, or else that name.

        A signal goes to the next wait for it. Any other result goes only to a stored race that has
        shared the wait.
        """
        if self._is_finished(name):
            return name
        is_shared = has_begun and name not in self.earlier
        for late, own_base in self._late.items():
            if own_base == base and (is_shared or self._state(late) == "signalled"):
                del self._late[late]
                return late
        return name

    def _is_finished(self, name: str) -> bool:
        return self._state(name) not in (None, "waiting")

    def _state(self, name: str) -> str | None:
        return self.earlier.get(name, {}).get("state")
