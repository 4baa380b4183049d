"""The steps and waits of a job, whose results outlive its attempts."""

import asyncio
import inspect
import math
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from itertools import chain, count
from numbers import Real
from typing import Any, NamedTuple

from ._errors import Cancelled, Error, RetryLater, WaitTimeout
from ._json import json_text, loads
from ._lease import Lease
from ._values import Row
from ._writes import Writes

# The job that the running code works for, and the writes of its step or of its handler.
_current: ContextVar[tuple[Lease, Writes] | None] = ContextVar("duetdb", default=None)


class Signal(NamedTuple):
    """What a job has waited for."""

    value: Any
    #: The user who sent it.
    sender: str


class Step(NamedTuple):
    """A step that has begun."""

    #: The name under which it is stored.
    name: str
    writes: Writes


class Steps:
    """The steps and waits of one run of a handler. Any thread can call the plain methods."""

    def __init__(self, lease: Lease) -> None:
        self._lease = lease
        self._loop = asyncio.get_running_loop()
        self._names: set[str] = set()
        # The steps that have failed and have not succeeded since, the latest last.
        self._failed: list[str] = []
        self._names_lock = threading.Lock()
        self._running: set[Step] = set()
        self._step_ended = asyncio.Event()
        # The records of earlier runs by their names, once they are read.
        self._stored: dict[str, Row] | None = None
        # Held during the first read and during a WAIT, after which a step might not commit.
        self._turn = asyncio.Lock()

    def begin_handler(self) -> None:
        """Notes that the current thread or task is the handler's."""
        _current.set((self._lease, self._lease.writes))

    def writes(self) -> Writes:
        """Returns the writes of the caller's step, or those of the job outside of steps."""
        writes = self._writes_of_context()
        if writes is None and self._running:
            # A write that missed its step would be lost at the next wait or failure.
            raise RuntimeError(
                "job.write was called in another thread while a step runs, so it is unknown "
                "whether it belongs to the step; run the thread's function with "
                "contextvars.copy_context().run"
            )
        return writes or self._lease.writes

    @contextmanager
    def running(self, name: str, function: object) -> Iterator[Step]:
        """Yields a step, which gets the writes that are made inside the block."""
        _check_name(name)
        if not callable(function):
            raise TypeError(f"a step needs a function, not {type(function).__name__}")
        with self._named(name) as free:
            step = Step(free, Writes())
            self._running.add(step)
            outside = _current.set((self._lease, step.writes))
            has_failed = True
            try:
                yield step
                has_failed = False
            finally:
                self._note_outcome(free, has_failed)
                _close(step)
                step.writes.discard()
                self._running.discard(step)
                self._loop.call_soon_threadsafe(self._step_ended.set)
                _current.reset(outside)

    @contextmanager
    def traced(self, step: Step) -> Iterator[None]:
        """Runs the block in the span of a step."""
        lease = self._lease
        span = lease.span.step(step.name)
        try:
            with span.active():
                yield
        except BaseException as error:
            if not (lease.is_waiting or lease.is_cancelled or isinstance(error, RetryLater)):
                span.fail(type(error))
            raise
        finally:
            span.end()

    async def find(self, name: str) -> Row | None:
        """Returns the finished record of a name. Without one, a cancelled job raises Cancelled."""
        async with self._turn:
            if self._stored is None:
                self._stored = await self._lease.steps()
        self._lease.check()
        record = self._stored.get(name)
        if record and record["state"] != "waiting":
            return record
        if self._lease.is_cancelled:
            raise Cancelled(f"the job was cancelled before {name!r}")
        return None

    async def store(self, step: Step, result: object) -> Any:
        """Commits a step with its writes, and returns its result as later runs will get it."""
        _close(step)
        if inspect.iscoroutine(result):
            result.close()
            raise TypeError(f"the step {step.name!r} returned a coroutine that has not run")
        text = json_text(result, f"the result of the step {step.name!r}")
        try:
            await self._lease.commit_step(step.name, text, step.writes)
        except Error:
            # The step may have committed although its response was lost.
            record = (await self._lease.steps()).get(step.name)
            if record and record["state"] == "done":
                return record["result"]
            raise
        return loads(text)

    async def signal(self, name: str, timeout: float | None) -> Signal:
        """Returns the next signal of this name, or raises WaitTimeout or Waiting."""
        _check_name(name)
        options: dict[str, object] = {"signal": name}
        if timeout is not None and timeout != math.inf:
            options["timeout_ms"] = _milliseconds("timeout", timeout)
        record = await self._wait(f"wait:{name}", options)
        if record["state"] == "timed_out":
            raise WaitTimeout(f"the signal {name!r} did not arrive in time")
        return Signal(record["result"], record["sender"])

    async def sleep(self, seconds: float) -> None:
        """Returns if the sleep is over, and otherwise raises Waiting."""
        await self._wait("sleep", {"timeout_ms": _milliseconds("seconds", seconds)})

    def _note_outcome(self, name: str, has_failed: bool) -> None:
        with self._names_lock:
            others = [each for each in self._failed if each != name]
            self._failed = [*others, name] if has_failed else others

    async def _wait(self, name: str, options: dict[str, object]) -> Row:
        # A run in which the failed step succeeds may skip this wait.
        with self._named("/".join([*self._failed[-1:], name])) as free:
            # Steps that were started together with this wait begin first.
            await asyncio.sleep(0)
            while not (record := await self.find(free)):
                async with self._turn:
                    if not self._running:
                        await self._end_skipped_wait()
                        return await self._lease.wait(free, options)
                    self._step_ended.clear()
                await self._lease.during_handler(self._step_ended.wait)
            return record

    async def _end_skipped_wait(self) -> None:
        """Lets a wait that this run has skipped use up its signal, which a later one would get."""
        for name, record in (self._stored or {}).items():
            if record["state"] == "waiting" and name not in self._names:
                # A stored wait keeps its signal and its deadline, whatever the options are.
                await self._lease.wait(name, {"timeout_ms": 0})

    @contextmanager
    def _named(self, name: str) -> Iterator[str]:
        """Yields the first free one of `name`, `name#2` and so on. A failure frees it again."""
        self._lease.check()
        if self._writes_of_context() not in (None, self._lease.writes):
            raise RuntimeError(f"{name!r} is inside a step; move steps and waits out of steps")
        with self._names_lock:
            names = chain([name], (f"{name}#{n}" for n in count(2)))
            free = next(each for each in names if each not in self._names)
            self._names.add(free)
        try:
            yield free
        except BaseException:
            self._names.discard(free)
            raise

    def _writes_of_context(self) -> Writes | None:
        current = _current.get()
        return current[1] if current and current[0] is self._lease else None


def _close(step: Step) -> None:
    step.writes.close(f"the step {step.name!r} has already ended, so it is too late for its write")


def _check_name(name: object) -> None:
    if not isinstance(name, str):
        raise TypeError(f"the name must be a str, not {type(name).__name__}")


def _milliseconds(name: str, seconds: Any) -> int:
    if not isinstance(seconds, Real) or isinstance(seconds, bool):
        raise TypeError(f"{name} must be a number, not {type(seconds).__name__}")
    if not math.isfinite(seconds):
        raise ValueError(f"{name} must be finite, but is {seconds}")
    # The time until a date is negative in the run after it.
    return max(math.ceil(float(seconds) * 1000), 0)
