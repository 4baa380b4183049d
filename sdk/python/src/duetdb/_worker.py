"""Runs a handler for each message of a consumer group."""

import asyncio
import inspect
import logging
import math
import time
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import closing, suppress
from contextvars import Context, copy_context
from typing import Any, TypedDict, TypeVar, Unpack

from ._api import Api
from ._cancels import Cancels
from ._errors import LeaseLost, RetryLater, Unavailable, describe, is_transient
from ._handlers import HANDLER_RETURNED, check_handler, check_result
from ._job import AsyncJob, decode
from ._lease import LOST, Lease
from ._options import check_options, or_default
from ._polls import Polls
from ._sender import Sender
from ._signals import stop_at_signals
from ._tracing import untraced
from ._transport import backoff

T = TypeVar("T")

log = logging.getLogger("duetdb")

# The loss of one node is not worth a warning.
_QUIET_FAILURES = 2
# A worker that is out of time waits this long for its requests, and again to release messages.
_LAST_SECONDS = 0.9
# The end of a wake-up is kept for returning its jobs, but at most a quarter of its time.
_RETURN_SECONDS = 2


class WorkerOptions(TypedDict, total=False):
    """The settings of a worker."""

    #: The number of handlers that run at once. Default: 8.
    concurrency: int
    #: The time after which another worker gets the messages of a dead one. Default: 15.
    lease_seconds: int
    #: The time in which handlers can finish after `stop`. It can be `math.inf`. Default: 25.
    grace_seconds: float
    #: The time after which a handler is cancelled, and its attempt fails. Default: none.
    timeout_seconds: float | None
    #: After `stop`, a job returns before its next new step, at no cost in attempts. Default: False.
    stop_between_steps: bool


class AsyncWorker:
    """A member of a consumer group. `AsyncClient.worker` creates it."""

    def __init__(
        self,
        api: Api,
        topic: str,
        group: str,
        handler: Callable[[AsyncJob], Awaitable[object]],
        **options: Unpack[WorkerOptions],
    ) -> None:
        check_options(options, WorkerOptions)
        check_handler(handler)
        self._api = api
        self._topic = api.name(topic)
        self._group = group
        self._handler = handler
        self._concurrency = or_default(options.get("concurrency"), 8)
        lease_seconds = or_default(options.get("lease_seconds"), 15)
        if self._concurrency < 1 or lease_seconds not in range(1, 3601):
            raise ValueError(
                "concurrency must be at least 1, and lease_seconds a whole number from 1 to 3600"
            )
        self._lease_seconds = int(lease_seconds)
        self._grace_seconds = options.get("grace_seconds")
        self._last_seconds = _LAST_SECONDS
        self._is_woken = False
        # A run that begins this early in a wake-up would get little more time in the next one.
        self._early_seconds = 0.0
        self._timeout_seconds = or_default(options.get("timeout_seconds"), math.inf)
        if self._timeout_seconds <= 0:
            raise ValueError(f"timeout_seconds must be positive, but is {self._timeout_seconds}")
        self._stop_between_steps = options.get("stop_between_steps")
        self._stopping = asyncio.Event()
        self._out_of_time = asyncio.Event()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._has_reported_outage = False
        self._error: Exception | None = None
        # A handler that ignores its cancellation outlives its job.
        self._tasks: set[asyncio.Task[Any]] = set()

    def stop(self) -> None:
        """Takes no more messages, and lets the handlers finish. A second call cancels them."""
        (self._out_of_time if self._stopping.is_set() else self._stopping).set()

    async def run(self, *, signals: bool = True) -> None:
        """Works until `stop`, SIGTERM or SIGINT. It outlasts outages of the cluster.

        Raises an error that no retry can cure, such as an unknown topic.
        """
        await self._run(signals, until_idle=False)

    async def run_until_idle(self, *, signals: bool = True) -> None:
        """Same as `run`, but also returns when no message is ready and no handler runs."""
        await self._run(signals, until_idle=True)

    def _limit_to(self, seconds: float) -> float:
        """Prepares a wake-up of this length. Returns the seconds after which it must stop."""
        return_seconds = min(_RETURN_SECONDS, seconds / 4)
        work_seconds = seconds - return_seconds
        self._is_woken, self._early_seconds = True, work_seconds / 4
        # The three waits at the end of `_run` share this time.
        self._last_seconds = return_seconds / 2.5
        self._grace_seconds = or_default(self._grace_seconds, seconds / 3)
        if not 0 <= self._grace_seconds < work_seconds:
            raise ValueError(
                f"grace_seconds must be from 0 to less than {work_seconds}; or raise max_seconds"
            )
        return work_seconds - self._grace_seconds

    async def _run_for(self, seconds: float) -> None:
        """Same as `run_until_idle`, but stops early enough to return in this time."""
        timer = asyncio.get_running_loop().call_later(self._limit_to(seconds), self._stopping.set)
        try:
            await self._run(False, until_idle=True)
        finally:
            timer.cancel()

    async def _run(self, signals: bool, *, until_idle: bool) -> None:
        loop = asyncio.get_running_loop()
        if self._loop not in (None, loop):
            self._stopping, self._out_of_time = _copy(self._stopping), _copy(self._out_of_time)
        self._loop = loop

        def stop() -> None:
            loop.call_soon_threadsafe(self.stop)

        names = (self._topic, self._group)
        polls = Polls(self._api, *names, self._lease_seconds, until_idle=until_idle)
        cancels = Cancels(self._api, *names)
        with stop_at_signals(stop, signals), closing(Sender(self._api.transport)) as sender:
            out_of_time = self._start(self._out_of_time.wait())
            places = [
                self._start(self._work(polls, cancels, sender, out_of_time))
                for _ in range(self._concurrency)
            ]
            working = self._start(asyncio.wait(places))
            watching = self._start(cancels.run())
            tasks = [out_of_time, self._start(self._end_grace()), watching, *places]
            try:
                await asyncio.wait([working, out_of_time], return_when=asyncio.FIRST_COMPLETED)
                await asyncio.wait([working], timeout=self._last_seconds)
                if not working.done():
                    log.warning("out of time; unfinished messages return when their leases end")
            finally:
                for task in tasks:
                    task.cancel()
                # Cancelled polls and commits note their claims, and transactions roll back.
                await asyncio.wait([working, watching], timeout=self._last_seconds / 3)
                for task in tasks:
                    task.cancel()
            giving_back = self._start(polls.give_back())
            try:
                await asyncio.wait([giving_back], timeout=self._last_seconds)
            finally:
                giving_back.cancel()
        if self._error:
            raise self._error
        if self._is_woken and polls.began_at is None:
            raise Unavailable("no poll has succeeded; check the URLs of the nodes", "NO_RESPONSE")

    def _start(
        self, work: Coroutine[Any, Any, T], context: Context | None = None
    ) -> asyncio.Task[T]:
        """Starts a task. Without a context it belongs to no span, as polls and extensions must."""
        task = asyncio.create_task(work, context=untraced() if context is None else context)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _end_grace(self) -> None:
        await self._stopping.wait()
        await asyncio.sleep(or_default(self._grace_seconds, 25))
        self._out_of_time.set()

    async def _work(
        self, polls: Polls, cancels: Cancels, sender: Sender, out_of_time: asyncio.Task[Any]
    ) -> None:
        """Handles one message after the other."""
        try:
            while not self._stopping.is_set() and not polls.is_idle:
                lease = await self._poll(polls)
                while lease:
                    if self._stopping.is_set():
                        await self._release(lease, RetryLater(0))
                        polls.replace(lease, None)
                        break
                    with lease.traced():
                        following = await self._process(lease, polls, cancels, sender, out_of_time)
                    polls.replace(lease, following)
                    lease = following
        except Exception as error:
            self._error = self._error or error
            self._stopping.set()

    async def _poll(self, polls: Polls) -> Lease | None:
        failures = 0
        while True:
            try:
                lease = await polls.next(self._stopping)
                self._has_reported_outage = False
                return lease
            except Exception as error:
                if not is_transient(error):
                    raise
                if failures >= _QUIET_FAILURES and not self._has_reported_outage:
                    self._has_reported_outage = True
                    log.warning("cannot consume %s, trying again: %s", self._topic, error)
            await asyncio.sleep(backoff(failures))
            failures += 1

    async def _process(
        self,
        lease: Lease,
        polls: Polls,
        cancels: Cancels,
        sender: Sender,
        out_of_time: asyncio.Task[Any],
    ) -> Lease | None:
        """Runs the handler while the lease lasts, and commits or releases the message.

        Returns the next message if the commit has leased it.
        """
        overdue: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        handling = self._start(self._handle(lease, sender, overdue), copy_context())
        keeping = self._start(lease.keep())
        ends: list[asyncio.Future[Any]] = [handling, overdue, out_of_time]
        reason = LOST
        is_early = time.monotonic() < (polls.began_at or 0) + self._early_seconds
        try:
            try:
                with cancels.watch(lease):
                    events = [*ends, keeping, lease.ended]
                    await asyncio.wait(events, return_when=asyncio.FIRST_COMPLETED)
                if overdue.done():
                    reason = f"the handler did not end within {self._timeout_seconds} s"
                elif keeping.done():
                    lease.lose()
            finally:
                lease.end_handler(reason)
                is_cancelled = handling.cancel()
            if lease.is_waiting:
                await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
            elif overdue.done():
                await self._fail(lease, TimeoutError(f"{reason} (timeout_seconds)"))
            elif not is_cancelled:
                return await self._finish(lease, handling, polls)
            elif out_of_time.done() and is_early and not lease.has_progressed:
                # A step that fits into no wake-up would otherwise run again and again.
                reason = "the handler finished no step within the time of a wake-up"
                await self._fail(lease, TimeoutError(f"{reason} (max_seconds)"))
            elif out_of_time.done():
                await self._release(lease, RetryLater(0))
            else:
                if not lease.is_cancelled:
                    lease.span.fail(LeaseLost)
                log.warning("cancelled the handler of %s: its lease is lost", self._name(lease))
                # The handler keeps its place until it has ended.
                await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
            return None
        finally:
            keeping.cancel()
            lease.ended.cancel()
            lease.writes.discard()

    async def _handle(
        self, lease: Lease, sender: Sender, overdue: asyncio.Future[None]
    ) -> BaseException | None:
        """Returns what the handler raises. A task that raised SystemExit would end the loop."""
        timer = None
        try:
            job = AsyncJob(decode(lease), lease, sender)
            if self._timeout_seconds < math.inf:
                loop = asyncio.get_running_loop()
                timer = loop.call_later(self._timeout_seconds, overdue.set_result, None)
            await self._call_handler(job)
            return None
        except BaseException as failure:
            return failure
        finally:
            lease.end_handler(HANDLER_RETURNED)
            if timer:
                timer.cancel()

    async def _call_handler(self, job: AsyncJob) -> None:
        steps, writes = job._steps, job._lease.writes
        steps.stopping, steps.must_progress = self._stopping, self._is_woken
        steps.stops_between = or_default(self._stop_between_steps, self._is_woken)
        steps.begin_handler()
        try:
            work: object = self._handler(job)
            if not inspect.isawaitable(work):
                raise TypeError("the handler must be an async function; see Client")
            result = await steps.run_handler(work)
            check_result(result, "await it", has_written=not writes.is_empty)
            if job._message.parent:
                steps.set_result(result)
        except Exception as error:
            if not writes.is_closed:
                await steps.finish_running()
            if later := await steps.postponed(error):
                raise later from error
            if not steps.has_stopped:
                raise
        if steps.has_stopped:
            raise RetryLater(0)

    async def _finish(
        self, lease: Lease, handling: asyncio.Task[BaseException | None], polls: Polls
    ) -> Lease | None:
        failure = asyncio.CancelledError() if handling.cancelled() else handling.result()
        if failure is not None and lease.is_cancelled:
            # The cluster removes a cancelled message that is returned.
            await self._release(lease, RetryLater(0))
            return None
        if failure is None:
            try:
                return await lease.commit(not self._stopping.is_set(), polls.abandon)
            except LeaseLost:
                if not lease.is_cancelled:
                    lease.span.fail(LeaseLost)
                log.warning("discarded the work on %s: its lease is lost", self._name(lease))
                return None
            except Exception as error:
                failure = error
        await self._fail(lease, failure)
        return None

    async def _fail(self, lease: Lease, failure: BaseException) -> None:
        if not isinstance(failure, RetryLater):
            lease.span.fail(type(failure))
        if isinstance(failure, LeaseLost):
            log.warning("discarded the work on %s: %s", self._name(lease), describe(failure))
        elif not isinstance(failure, RetryLater):
            # Printing a traceback runs code of the exception, which can fail.
            with suppress(Exception):
                details = (type(failure), failure, failure.__traceback__)
                log.error("the work on %s has failed", self._name(lease), exc_info=details)
        await self._release(lease, failure)

    async def _release(self, lease: Lease, reason: BaseException) -> None:
        try:
            with suppress(LeaseLost):
                await lease.release(reason)
        except Exception as error:
            name = self._name(lease)
            log.warning("%s returns only when its lease ends: %s", name, describe(error))

    def _name(self, lease: Lease) -> str:
        return f"message {lease.message['partition_id']}:{lease.message['offset']} of {self._topic}"


def _copy(event: asyncio.Event) -> asyncio.Event:
    """Returns an event in the same state, which belongs to no loop yet."""
    copy = asyncio.Event()
    if event.is_set():
        copy.set()
    return copy
