"""The steps and waits of a job, whose results outlive its attempts."""

import asyncio
import inspect
import math
import threading
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext, suppress
from contextvars import ContextVar
from functools import partial
from numbers import Real
from typing import Any, NamedTuple, cast

from ._calls import Call, Options, Wait
from ._children import Child, names_of, results_of
from ._errors import Cancelled, Error, LeaseLost, Reject, RetryLater, Waiting, WaitTimeout
from ._handlers import HANDLER_RETURNED
from ._json import dumps, json_text, loads, utf8
from ._lease import Lease, log
from ._leftovers import MARK, Ending, conflict_error
from ._names import Names, WaitNames, base_of
from ._order import Order
from ._race import RaceMember, Winner, call_of, checked
from ._values import Row
from ._writes import Writes

#: The largest result, and the largest payload of a child, that the server stores.
RESULT_MAX_BYTES = 1024 * 1024
# The steps of a failed handler have this long to commit. One may wait for the code that has failed.
_FINISH_SECONDS = 60
# The time that a handler has for its `except` and `finally` blocks, if a wait may be left over.
_END_SECONDS = 60
# The step with the time at which a job has first met the limit on unfinished descendants.
_FULL_SINCE = "spawn:limit"
# After this time such a job is given up, because its descendants may all be waiting parents.
_FULL_MAX_SECONDS = 3600
_FULL_DELAY_MAX_SECONDS = 60
_WAIT_ENDS = ("signalled", "joined", "timed_out")


class _Scope(NamedTuple):
    """Code that can have steps and waits: the handler, or the step of an agent's tool."""

    #: The start of their names.
    prefix: str
    #: The steps that have failed and have not succeeded since, the latest last.
    failed: list[str]
    #: The steps that were cancelled after losing a race, with their tasks. Such a step may have
    #: committed, so no other task gets its name.
    lost: dict[str, asyncio.Task[object]]


class _Caller(NamedTuple):
    """The handler or the step that the running code belongs to."""

    lease: Lease
    writes: Writes
    scope: _Scope | None


_current: ContextVar[_Caller | None] = ContextVar("duetdb", default=None)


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
    is_nested: bool


class Steps:
    """The steps and waits of one run of a handler. Any thread can call the plain methods."""

    def __init__(self, lease: Lease) -> None:
        self._lease = lease
        self._loop = asyncio.get_running_loop()
        self._loop_thread = threading.get_ident()
        self._names = Names()
        # The thread that has first used each name of a step, or None once another one has too.
        self._threads: dict[str, int | None] = {}
        self._top = _Scope("", [], {})
        self._outcomes_lock = threading.Lock()
        self._running: set[Step] = set()
        # The running steps that can contain others. A wait ends them instead of awaiting them.
        self._containers: set[Step] = set()
        self._step_ended = asyncio.Event()
        # The finished records by their names, once those of earlier runs are read.
        self._stored: dict[str, Row] = {}
        self._has_read = lease.message.get("has_steps") is False
        # The number of calls that wait for those records.
        self._readers = 0
        # The waits at which an earlier run has ended, and which this one has not called.
        self._skipped: list[str] = []
        # The wait that has woken the job, if no other one can have, until this run finishes any.
        self._woken_by: str | None = None
        self._order = Order(lease, self._is_busy, self._send_waits)
        # The signals that leftover waits have taken, with the rounds that their results have begun.
        self._taken_signals: dict[str, int] = {}
        self._ending: Ending | None = None
        self._end_timeout = asyncio.timeout(None)
        self._is_threaded = False
        self._is_concurrent = False
        self._has_handler_failed = False
        #: True if no new step begins once the worker stops.
        self.stops_between = False
        #: True if the first new step begins nevertheless. Each wake-up stops, so a job that
        #: returned without any progress could do so for ever.
        self.must_progress = False
        #: Set when the worker stops.
        self.stopping = asyncio.Event()
        #: True once a stop has prevented a step. The job then returns, whatever the handler does.
        self.has_stopped = False
        #: The latest error with which the commit of a step has failed.
        self.refusal: Error | None = None

    def begin_handler(self) -> None:
        """Notes that the current thread or task is the handler's."""
        _current.set(_Caller(self._lease, self._lease.writes, self._top))
        self._is_threaded = threading.get_ident() != self._loop_thread

    async def run_handler(self, work: Awaitable[object]) -> object:
        """Returns the handler's result. If a wait has outlived a result, the run ends here."""
        lease, failure = self._lease, None
        try:
            async with self._end_timeout:
                result = await work
            if not (self._ending or lease.ending):
                return result
        except BaseException as error:
            if not (self._ending or lease.ending) or lease.writes.is_closed:
                raise
            failure = error
        self._has_handler_failed = True
        if not self._ending:
            raise cast(BaseException, lease.ending)
        try:
            listed = self._ending.waits_to_send(failure)
        except RuntimeError as error:
            lease.incurable.append(error)
            raise
        marks = {name for name in self._names.earlier if name.startswith(MARK)}
        async with self._order.requests:
            lease.ending = None
            await self._send({name: it for name, it in listed.items() if name not in marks})
        # A wait is over already, and the next run gets its result.
        raise RetryLater(0)

    def _is_busy(self) -> bool:
        return bool(self._running or self._order.reads)

    async def finish_running(self) -> None:
        """Lets the running steps of a failed handler commit, and refuses other steps and waits."""
        self._has_handler_failed = True
        with suppress(TimeoutError):
            async with asyncio.timeout(_FINISH_SECONDS):
                while self._running:
                    self._step_ended.clear()
                    await self._step_ended.wait()

    @contextmanager
    def reading(self) -> Iterator[None]:
        """Holds new waits back during a read in the event loop, because a step may follow it."""
        self._order.reads += 1
        try:
            yield
        finally:
            self._order.reads -= 1
            self._order.changed.set()

    def writes(self) -> Writes:
        """Returns the writes of the caller's step, or those of the job outside of steps."""
        if self._caller() is None and (self._running or self._containers):
            # A write that missed its step would be lost at the next wait or failure.
            raise RuntimeError(
                "job.write was called in another thread while a step runs, so it is unknown "
                "whether it belongs to the step; run the thread's function with "
                "contextvars.copy_context().run"
            )
        return self.owner()

    def owner(self) -> Writes:
        """Same as `writes`, but a thread without a context belongs to the handler."""
        caller = self._caller()
        return caller.writes if caller else self._lease.writes

    @contextmanager
    def running(self, name: str, function: object, prefix: str = "") -> Iterator[Step]:
        """Yields a step, which gets the writes that are made inside the block.

        With a prefix for their names, the block can have steps and waits. A later block with the
        same prefix gets their results.
        """
        _check_name(name)
        if not callable(function):
            raise TypeError(f"a step needs a function, not {type(function).__name__}")
        scope = self._scope(name)
        self._warn_if_shared(name)
        running = self._containers if prefix else self._running
        with self._named(scope, name) as free:
            step = Step(free, Writes(), scope is not self._top)
            running.add(step)
            self._is_concurrent |= len(self._running) > 1
            inner = _Scope(prefix, [], {}) if prefix else None
            outside = _current.set(_Caller(self._lease, step.writes, inner))
            try:
                yield step
            except BaseException:
                step.writes.has_failed = True
                raise
            finally:
                if prefix:
                    self._names.free_under(prefix)
                _close(step)
                step.writes.discard()
                running.discard(step)
                # Waking the loop is a system call. A later waiter sees that the step has ended.
                if self._has_handler_failed:
                    self._loop.call_soon_threadsafe(self._step_ended.set)
                if not self._order.is_empty:
                    self._loop.call_soon_threadsafe(self._order.changed.set)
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
            is_planned = isinstance(error, RetryLater | Waiting)
            if not (lease.is_waiting or lease.is_cancelled or is_planned):
                span.fail(type(error))
            raise
        finally:
            span.end()

    def can_begin(self, step: Step) -> bool:
        """Returns true if `find` would return None at once, so that a thread need not call it."""
        # A WAIT takes the lock before it looks for running steps, and closes the job before it
        # frees the lock. A stop may still be on its way to the event loop.
        return self._has_read and not (
            step.name in self._stored
            or self._woken_by
            or self.stops_between
            or self._order.requests.locked()
            or self._lease.is_interrupted
        )

    async def find(self, step: Step) -> Row | None:
        """Returns the record of a step, or None if its function is to be called.

        Raises Cancelled or RetryLater if the job must not begin a step.
        """
        # Steps that begin together must all have their names before a failure frees one.
        await asyncio.sleep(0)
        await self._read()
        if record := self._stored.get(step.name):
            await self._order.turn(Call(step.name))
            return record
        if wait := self._order.open_wait(self._woken_by):
            await self._finish_woken(wait)
        self._check_not_cancelled(step.name)
        # A step that began during a WAIT, or as the run ends for one, could not commit.
        if self._lease.has_wait_in_flight or self._ending:
            async with self._order.requests:
                self._lease.check()
        can_stop = self.stops_between and (self._lease.has_progressed or not self.must_progress)
        if can_stop and self.stopping.is_set() and not step.is_nested:
            self.has_stopped = True
            raise RetryLater(0)
        return None

    def result_of(self, name: str) -> Any:
        """Returns the result that an earlier run has stored, or None. A step must have returned."""
        return self._stored.get(name, {}).get("result")

    async def is_stored(self, name: str) -> bool:
        """Returns true if an earlier run has stored this step."""
        await self._read()
        return name in self._stored

    async def _finish_woken(self, wait: Wait) -> None:
        """Lets the wait that has woken the job win against a step that has not begun."""
        async with self._order.requests:
            if self._woken_by:
                await self._send_waits([wait])
        if self._order.winner(wait):
            # The handler reacts to its result first, and may end.
            await self._order.turn(Call(*wait.names))
            self._check_handler()

    async def _read(self) -> None:
        """Reads the records of earlier runs, once. The callers return in their order."""
        if not self._has_read or self._readers:
            self._readers += 1
            try:
                async with self._order.requests:
                    if not self._has_read:
                        self._note_earlier(await self._lease.steps())
                        self._has_read = True
            finally:
                self._readers -= 1
        self._lease.check()

    def _note_earlier(self, records: dict[str, Row]) -> None:
        self._names.earlier = records
        ended = {call_of(name) for name, each in records.items() if each["state"] in _WAIT_ENDS}
        unfinished = set()
        for name, record in records.items():
            if record["state"] != "waiting":
                self._stored[name] = record
            elif call_of(name) not in ended and not name.startswith(MARK):
                self._skipped.append(name)
                unfinished.add(call_of(name))
            if record["state"] in _WAIT_ENDS:
                # The waits before a finished one may have lost against it.
                self._skipped.clear()
        if self._skipped and len(unfinished) == 1:
            self._woken_by = self._skipped[0]
        self._order.extend(self._stored)

    async def store(self, step: Step, result: object) -> Any:
        """Commits a step with its writes, and returns its result as later runs will get it."""
        _close(step)
        try:
            text = _result_text(step.name, result)
        except (TypeError, ValueError) as error:
            self._lease.incurable.append(error)
            raise
        commit = partial(self._lease.commit_step, step.name, text, step.writes)
        try:
            return await self._store(step, text, commit)
        except Error as error:
            self.refusal = error
            # A request can also be too large to reach the check of its result.
            if _exceeds_limit(error) or len(text) > RESULT_MAX_BYTES:
                self._lease.incurable.append(error)
            raise

    async def spawn(self, step: Step, topic: str, group: str, payload: object) -> Child:
        """Commits a step that appends a child, unless an earlier run has."""
        _check_name(topic, "topic")
        _check_name(group, "group")
        if not await self.find(step):
            with self.traced(step), self._fatal_limits():
                text = self._child_text(payload, f"the payload of the child {step.name!r}")
                commit = partial(self._lease.spawn, step.name, topic, group, text)
                await self._store(step, "null", commit)
        return Child(step.name)

    async def join(self, names: list[str], timeout: float | None) -> list[Any]:
        """Returns the results of children, or raises ChildFailed, WaitTimeout or Waiting."""
        options = _children(names) | _deadline(timeout)
        if not names:
            return []
        with self._fatal_limits():
            _, record = await self._wait({"": options})
        if record["state"] == "timed_out":
            raise WaitTimeout(f"the children of {record['name']!r} did not end in time")
        return results_of(names, record)

    async def postponed(self, error: Exception) -> RetryLater | None:
        """Returns what replaces an uncaught error, if the job is to wait for room in its family."""
        if isinstance(error, Reject | RetryLater) or self._lease.is_interrupted:
            return None
        reasons = {getattr(each, "reason", None) for each in self._lease.fatal_causes(error)}
        if reasons != {"UNFINISHED_DESCENDANTS"}:
            return None
        since = await self._full_since()
        if since is None or (seconds := time.time() - since) >= _FULL_MAX_SECONDS:
            return None
        delay = min(max(seconds / 4, 1), _FULL_DELAY_MAX_SECONDS, _FULL_MAX_SECONDS - seconds)
        return RetryLater(delay)

    async def _full_since(self) -> float | None:
        """Returns the stored time, or None if the job has no room for another step."""
        async with self._order.requests:
            if _FULL_SINCE not in self._stored:
                step, now = Step(_FULL_SINCE, Writes(), False), str(int(time.time()))
                commit = partial(self._lease.commit_step, step.name, now, step.writes)
                try:
                    stored = await self._commit(step, now, commit)
                except Error as error:
                    if _exceeds_limit(error):
                        return None
                    raise
                self._stored[step.name] = {"state": "done", "result": stored}
        since = self.result_of(_FULL_SINCE)
        return since if isinstance(since, int | float) else None

    def set_result(self, result: object) -> None:
        """Lets the acknowledgement of a child give this result to its parent."""
        self._lease.result = self._child_text(result, "the result of the child")

    def _child_text(self, value: object, what: str) -> str:
        try:
            text = utf8(json_text(value, what), what)
            if len(text) > RESULT_MAX_BYTES:
                raise Error(
                    f"{what} has {len(text)} bytes, but the limit is {RESULT_MAX_BYTES}; "
                    "store it in a row or a file, and pass its key",
                    "VALUE_TOO_LARGE",
                )
        except (Error, TypeError, ValueError) as error:
            self._lease.fatal.append(error)
            raise
        return text.decode()

    @contextmanager
    def _fatal_limits(self) -> Iterator[None]:
        """Notes an exceeded limit, so that no parent waits for a job that can never finish."""
        try:
            yield
        except Error as error:
            if _exceeds_limit(error):
                self._lease.fatal.append(error)
            raise

    async def _store(self, step: Step, text: str, commit: Callable[[], Awaitable[None]]) -> Any:
        async with self._order.requests:
            stored = await self._commit(step, text, commit)
        self._order.extend([step.name])
        if step.is_nested:
            self._stored[step.name] = {"state": "done", "result": loads(text)}
        if self._is_concurrent or not self._order.is_empty:
            await self._order.turn(Call(step.name))
        return stored

    async def _commit(self, step: Step, text: str, commit: Callable[[], Awaitable[None]]) -> Any:
        try:
            await commit()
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
        _, record = await self._wait({"": {"signal": name, **_deadline(timeout)}})
        if record["state"] == "timed_out":
            raise WaitTimeout(f"the signal {name!r} did not arrive in time")
        return Signal(record["result"], record["sender"])

    async def sleep(self, seconds: float) -> None:
        """Returns if the sleep is over, and otherwise raises Waiting."""
        await self._wait({"": {"timeout_ms": _milliseconds("seconds", seconds)}})

    async def race(self, name: str, members: Mapping[str, RaceMember]) -> Winner:
        """Returns the member that has finished first, or raises ChildFailed or Waiting."""
        _check_name(name)
        members = checked(members)
        waits = {each: _options(member) for each, member in members.items()}
        has_children = any("children" in each for each in members.values())
        with self._fatal_limits() if has_children else nullcontext():
            winner, record = await self._wait(waits, name)
        if record["state"] == "timed_out" and "seconds" not in members[winner]:
            # An adopted wait can have a timeout of its own, for which the first time stands.
            if not (timed := [each for each, member in members.items() if "seconds" in member]):
                raise WaitTimeout(f"the wait {record['name']!r} has timed out")
            winner = timed[0]
        match members[winner]:
            case {"signal": _}:
                return Winner(winner, Signal(record["result"], record["sender"]))
            case {"children": _}:
                return Winner(winner, results_of(names_of(members[winner]["children"]), record))
        return Winner(winner, None)

    def _warn_if_shared(self, name: str) -> None:
        thread = threading.get_ident()
        if self._threads.setdefault(name, thread) not in (thread, None):
            self._threads[name] = None
            log.warning(
                "several threads call the step %r, and can get each other's results in a later "
                "run; give each call its own name",
                name,
            )

    def _note_outcome(self, scope: _Scope, name: str, has_failed: bool) -> None:
        with self._outcomes_lock:
            others = [each for each in scope.failed if each != name]
            scope.failed[:] = [*others, name] if has_failed else others

    async def _wait(self, members: Options, race: str | None = None) -> tuple[str, Row]:
        """Returns the member that has finished first, with its record. A wait has one member."""
        bases = {member: base_of(options) for member, options in members.items()}
        name = bases[""] if race is None else f"race:{race}"
        scope, round, owner = self._scope(name), self._order.round, self.owner()
        await self._read()
        names = self._take_names(scope, race, bases)
        wait = Wait(dict(zip(names.records, members.values(), strict=True)), round, owner)
        try:
            own = {*names.taken, *names.records}
            self._skipped = [each for each in self._skipped if each not in own]
            missed = self._missed_signal(wait)
            if self._order.winner(wait) is None:
                self._check_not_cancelled(name)
                if missed:
                    self._lease.ending = error = conflict_error(missed)
                    self._lease.incurable.append(error)
                    raise error
            await self._order.turn(wait)
        except BaseException as error:
            # The loser of a race keeps its name, or the next wait would get its deadline.
            if isinstance(error, asyncio.CancelledError) and round < self._order.round:
                for each in self._left_with_signal(wait):
                    self._names.pass_on(each, base_of(wait.options[each]))
            else:
                self._names.free(*names.taken)
            raise
        winner = cast(str, self._order.winner(wait))
        if round + 1 < self._order.round and winner in self._left_with_signal(wait):
            self._taken_signals[wait.signals[winner]] = self._order.round
        return list(members)[names.records.index(winner)], self._stored[winner]

    def _take_names(self, scope: _Scope, race: str | None, bases: dict[str, str]) -> WaitNames:
        def prefix(base: str, suffixes: Sequence[str]) -> str:
            # The SDK of f516a101 has counted the loser of a race as failed.
            begun = [
                each
                for each in scope.lost
                if any(f"{each}/{base}{suffix}" in self._names.earlier for suffix in suffixes)
            ]
            # A run in which the failed step succeeds may skip this wait.
            return "".join(f"{each}/" for each in (begun or scope.failed)[-1:]) or scope.prefix

        if race is None:
            return self._names.for_wait(prefix, bases[""])
        return self._names.for_race(prefix, race, bases)

    def _left_with_signal(self, wait: Wait) -> list[str]:
        """Returns the names of its records that have got a signal while it was left over."""
        left = (name for name in wait.signals if MARK + name in self._names.earlier)
        return [name for name in left if self._names.earlier[name]["state"] == "signalled"]

    def _missed_signal(self, wait: Wait) -> str | None:
        """Returns a signal of this new wait that a leftover wait has taken."""
        for signal in wait.signals.values():
            # Code that reacts to a signal by waiting for it again has not missed it.
            if self._taken_signals.get(signal) == wait.round:
                del self._taken_signals[signal]
        return next((it for it in wait.signals.values() if it in self._taken_signals), None)

    async def _send_waits(self, waits: list[Wait]) -> None:
        """Stores the result of one wait, or lets the waits raise Waiting."""
        self._check_handler()
        self._check_not_cancelled(waits[0].names[0])
        if self.has_stopped:
            raise RetryLater(0)
        # Nothing tells when a thread has reacted to an error.
        if not self._is_threaded and any(each.round < self._order.round for each in waits):
            self._ending = Ending(self._lease, waits, self._order.round)
            self._end_timeout.reschedule(self._loop.time() + _END_SECONDS)
            await self._ending.interrupt_waits()
        else:
            await self._send({name: it for each in waits for name, it in each.options.items()})

    async def _send(self, listed: Options) -> None:
        # A skipped wait uses up its signal, which a later one would get. It keeps its stored
        # signal and deadline, whatever the options are.
        skipped = {name: {"timeout_ms": 0} for name in self._skipped}
        record = await self._lease.wait({**skipped, **listed})
        self._woken_by = None
        if record["name"] in skipped:
            self._skipped.clear()
        self._stored[record["name"]] = record
        self._order.extend([record["name"]])

    def _check_handler(self) -> None:
        self._lease.check()
        if self._has_handler_failed:
            raise LeaseLost(HANDLER_RETURNED, "LEASE_LOST")

    def _check_not_cancelled(self, name: str) -> None:
        if self._lease.is_cancelled:
            raise Cancelled(f"the job was cancelled before {name!r}")

    @contextmanager
    def _named(self, scope: _Scope, name: str) -> Iterator[str]:
        """Yields a free name for a step, and notes its outcome. A failure frees the name again."""
        task = self._task()
        free, has_failed = self._names.take(scope.prefix + name), False
        if task:
            self._order.step_tasks[free] = task
        try:
            yield free
        except BaseException as error:
            if (
                task
                and isinstance(error, asyncio.CancelledError)
                and self._has_lost(scope, name, free)
            ):
                scope.lost[free] = task
            else:
                has_failed = True
            raise
        finally:
            self._order.step_tasks.pop(free, None)
            self._order.losers.discard(free)
            self._note_outcome(scope, free, has_failed)
            if has_failed:
                self._names.free(free)

    def _has_lost(self, scope: _Scope, name: str, own: str) -> bool:
        """Returns true if a cancelled step has lost a race, in this run or in an earlier one."""
        following = self._names.first_free(scope.prefix + name)
        return own in self._order.losers or (following in self._stored and own not in self._stored)

    def _scope(self, name: str) -> _Scope:
        """Returns the scope of a new step or wait, or raises if the caller can have none."""
        self._check_handler()
        caller = self._caller()
        scope = caller.scope if caller else self._top
        if scope is None:
            raise RuntimeError(f"{name!r} is inside a step; move steps and waits out of steps")
        # A task that goes on had only a timeout of its own, and may try its step again.
        for own in [each for each, task in scope.lost.items() if task is self._task()]:
            del scope.lost[own]
            self._note_outcome(scope, own, has_failed=True)
            self._names.free(own)
        return scope

    def _task(self) -> asyncio.Task[object] | None:
        return asyncio.current_task() if threading.get_ident() == self._loop_thread else None

    def _caller(self) -> _Caller | None:
        caller = _current.get()
        return caller if caller and caller.lease is self._lease else None


def _close(step: Step) -> None:
    step.writes.close(f"the step {step.name!r} has already ended, so it is too late for its write")


def _result_text(name: str, result: object) -> str:
    if inspect.iscoroutine(result):
        result.close()
        raise TypeError(f"the step {name!r} returned a coroutine that has not run")
    what = f"the result of the step {name!r}"
    return utf8(json_text(result, what), what).decode()


def _exceeds_limit(error: Error) -> bool:
    return error.code == "VALUE_TOO_LARGE" and error.reason != "USER_MAX_BYTES"


def _options(member: RaceMember) -> Mapping[str, object]:
    """Returns the options of the wait for a member of a race."""
    if "children" in member:
        return _children(names_of(member["children"]))
    return member if "signal" in member else _deadline(member["seconds"])


def _children(names: list[str]) -> dict[str, object]:
    return {"children": dumps(list(dict.fromkeys(names)))}


def _deadline(timeout: float | None) -> dict[str, object]:
    """Returns the options of a wait with this timeout."""
    if timeout is None or timeout == math.inf:
        return {}
    return {"timeout_ms": _milliseconds("timeout", timeout)}


def _check_name(name: object, what: str = "name") -> None:
    if not isinstance(name, str):
        raise TypeError(f"the {what} must be a str, not {type(name).__name__}")


def _milliseconds(name: str, seconds: Any) -> int:
    if not isinstance(seconds, Real) or isinstance(seconds, bool):
        raise TypeError(f"{name} must be a number, not {type(seconds).__name__}")
    if not math.isfinite(seconds):
        raise ValueError(f"{name} must be finite, but is {seconds}")
    # The time until a date is negative in the run after it.
    return max(math.ceil(float(seconds) * 1000), 0)
