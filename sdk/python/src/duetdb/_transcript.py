"""The streams of one run of a job to one table and question, which readers join."""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import count
from typing import NamedTuple

from ._writes import Writes


@dataclass
class Stream:
    """One call of `job.stream`."""

    #: The writes of the step or the handler that has called it.
    owner: Writes
    #: Its text, once it has returned.
    text: str | None = None
    has_failed: bool = False


class Start(NamedTuple):
    """Where a stream continues."""

    #: The value of the column `attempt`.
    attempt: str
    #: The values of `n` in this attempt, for a table in memory.
    numbers: Iterator[int]
    #: For the first stream after a failure, the text of the earlier ones that stay.
    repeated: str | None


class Transcript:
    """Readers show only the greatest attempt, so a new one takes the text of a failure back."""

    def __init__(self, lease_id: str) -> None:
        self._lease_id = lease_id
        self._streams: list[Stream] = []
        self._restarts = count(1)
        self._start = Start(lease_id, count(), None)

    def add(self, stream: Stream) -> Start:
        """Begins another attempt if an earlier stream has failed, or the step of one."""
        kept = [each for each in self._streams if not (each.has_failed or each.owner.has_failed)]
        # A new attempt would hide the rest of a stream that is still running.
        if len(kept) == len(self._streams) or any(each.text is None for each in kept):
            self._streams.append(stream)
            return self._start
        self._streams = [*kept, stream]
        # Readers compare attempts as texts, and all ids of leases have the same length.
        self._start = Start(f"{self._lease_id}.{next(self._restarts):06}", count(), None)
        return self._start._replace(repeated="".join(each.text or "" for each in kept))
