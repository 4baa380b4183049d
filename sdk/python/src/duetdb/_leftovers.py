"""Keeps a wait that has lost a race without `job.race` from leaving its job waiting for ever.

A wait that has outlived the result of another call can be part of a `gather`, or be left over from
an `asyncio.wait`. No task shows which. So the run ends before such a wait is sent: the waits raise
Waiting one at a time, and the first one that the handler awaits ends the handler.
"""

from functools import partial

from ._calls import Options, Wait
from ._errors import Waiting, causes
from ._lease import WAITS, Lease
from ._order import watch_reaction

#: The start of the name of a record which says that the handler has not awaited a wait.
MARK = "left:"
_REPAIR = "race waits with job.race, or cancel the losers at once, and then REDRIVE the job"


class Ending:
    """The end of a run, some of whose waits have outlived a result."""

    def __init__(self, lease: Lease, waits: list[Wait], round: int) -> None:
        """`waits` is in the order of the calls, and `round` is the number of results so far."""
        self._lease = lease
        self._waits = waits
        self._round = round
        # A conflict must not hide behind a wait that the handler awaits.
        self._suspects = sorted(waits, key=lambda wait: self._conflict_of(wait) is None)
        self._errors = [Waiting(WAITS) for _ in waits]
        self._has_handler_ended = False

    async def interrupt_waits(self) -> None:
        """Lets each wait raise its error. The job's methods raise it in code that reacts to it."""
        for wait, error in zip(self._suspects, self._errors, strict=True):
            if self._has_handler_ended:
                wait.fail(error)
            else:
                await watch_reaction(partial(wait.fail, error), partial(self._refuse, error))
        self._lease.ending = Waiting(WAITS)

    def _refuse(self, error: Waiting, is_reaction: bool) -> None:
        self._lease.ending = error if is_reaction else None

    def waits_to_send(self, failure: BaseException | None) -> Options:
        """Returns the waits, and a mark for each wait for a signal that the handler has left.

        Call it as the handler ends. Raises if the job could then wait for a leftover wait.
        """
        self._has_handler_ended = True
        seen = [*(causes(failure) if failure else []), self._lease.ending]
        at = next((at for at, error in enumerate(self._errors) if error in seen), None)
        passed = self._suspects[:at]
        if signal := next(filter(None, map(self._conflict_of, passed)), None):
            raise conflict_error(signal)
        round = self._round if at is None else self._suspects[at].round
        left = [wait for wait in passed if wait.round < round]
        if len(left) == len(self._waits):
            raise RuntimeError(
                f"the handler has gone on while {left[0].names[0]!r} is left over, so the job "
                f"could wait for ever; {_REPAIR}"
            )
        listed = {name: options for wait in self._waits for name, options in wait.options.items()}
        return listed | {MARK + name: {"signal": MARK} for wait in left for name in wait.signals}

    def _conflict_of(self, earlier: Wait) -> str | None:
        """Returns a signal that this wait could take from one that has begun after a result."""
        later = (wait for wait in self._waits if wait.round > earlier.round)
        signals = (signal for wait in later for signal in wait.signals.values())
        return next((each for each in signals if each in earlier.signals.values()), None)


def conflict_error(signal: str) -> RuntimeError:
    return RuntimeError(
        f"an earlier wait for {signal!r} is left over, and could take the signal of a later one; "
        + _REPAIR
    )
