"""Runs a handler for each message of a consumer group."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, TypedDict, Unpack

from ._api import Api
from ._errors import Error, LeaseLost, RetryLater
from ._job import AsyncJob, decode
from ._lease import Lease
from ._options import check_options
from ._signals import stop_at_signals
from ._sql import Statement
from ._transport import Request, backoff

log = logging.getLogger("duetdb")

# A stopping worker waits for its polls, because an abandoned one may have leased a message.
_POLL_SECONDS = 2
_POLLS_MAX = 4
# The loss of one node is not worth a warning.
_QUIET_FAILURES = 2


class WorkerOptions(TypedDict, total=False):
    """The settings of a worker."""

    #: The number of handlers that run at once. Default: 8.
    concurrency: int
    #: The time after which another worker gets the messages of a dead one. Default: 15.
    lease_seconds: int
    #: The time in which handlers can finish after `stop`. Default: 25.
    grace_seconds: float


class AsyncWorker:
    """A member of a consumer group. `AsyncClient.worker` creates it."""

    def __init__(
        self,
        api: Api,
        topic: str,
        group: str,
        handler: Callable[[AsyncJob], Awaitable[None]],
        **options: Unpack[WorkerOptions],
    ) -> None:
        check_options(options, WorkerOptions)
        self._api = api
        self._topic = api.name(topic)
        self._group = group
        self._handler = handler
        self._concurrency = options.get("concurrency", 8)
        self._lease_seconds = options.get("lease_seconds", 15)
        self._grace_seconds = options.get("grace_seconds", 25)
        if self._concurrency < 1 or not 1 <= self._lease_seconds <= 3600:
            raise ValueError("concurrency must be at least 1, and lease_seconds from 1 to 3600")
        self._polls = asyncio.Semaphore(_POLLS_MAX)
        self._stopping = asyncio.Event()
        self._out_of_time = asyncio.Event()
        self._has_reported_outage = False
        self._error: Exception | None = None

    def stop(self) -> None:
        """Takes no more messages, and lets the handlers finish. A second call cancels them."""
        (self._out_of_time if self._stopping.is_set() else self._stopping).set()

    async def run(self, *, signals: bool = True) -> None:
        """Works until `stop`, SIGTERM or SIGINT. It outlasts outages of the cluster.

        Raises an error that no retry can cure, such as an unknown topic.
        """
        loop = asyncio.get_running_loop()

        def stop() -> None:
            loop.call_soon_threadsafe(self.stop)

        with stop_at_signals(stop, signals):
            async with asyncio.TaskGroup() as tasks:
                timer = tasks.create_task(self._end_grace())
                places = [tasks.create_task(self._work()) for _ in range(self._concurrency)]
                await asyncio.wait(places)
                timer.cancel()
        if self._error:
            raise self._error

    async def _end_grace(self) -> None:
        await self._stopping.wait()
        await asyncio.sleep(self._grace_seconds)
        self._out_of_time.set()

    async def _work(self) -> None:
        """Handles one message after the other."""
        failures = 0
        while not self._stopping.is_set():
            try:
                lease = await self._poll()
            except Exception as error:
                if not (isinstance(error, Error) and (error.retryable or error.maybe_applied)):
                    self._error = self._error or error
                    self._stopping.set()
                    return
                if failures >= _QUIET_FAILURES and not self._has_reported_outage:
                    self._has_reported_outage = True
                    log.warning("cannot consume %s, trying again: %s", self._topic, error)
                await asyncio.sleep(backoff(failures))
                failures += 1
                continue
            failures, self._has_reported_outage = 0, False
            while lease and not self._stopping.is_set():
                lease = await self._process(lease)
            if lease:
                await self._release(lease, RetryLater(0))

    async def _poll(self) -> Lease | None:
        body = {
            "topic_id": self._topic,
            "group_id": self._group,
            "start": "Earliest",
            "limit": 1,
            "timeout_seconds": _POLL_SECONDS,
            "lease_seconds": self._lease_seconds,
            "payload_format": "json",
        }
        request = Request("POST", "/v1/api/topics/consume", {"json": body})
        request.timeout, request.retry_for = _POLL_SECONDS + 3, 0
        async with self._polls:
            if self._stopping.is_set():
                return None
            delivery = await self._api.transport.json(request)
        if not delivery["messages"]:
            return None
        return Lease(self._api, self._group, self._lease_seconds, delivery)

    async def _process(self, lease: Lease) -> Lease | None:
        """Runs the handler while the lease lasts, and commits or releases the message.

        Returns the next message if the commit has leased it.
        """
        writes: list[Statement] = []
        handling = asyncio.create_task(self._handle(lease, writes))
        keeping = asyncio.create_task(lease.keep())
        out_of_time = asyncio.create_task(self._out_of_time.wait())
        tasks: list[asyncio.Task[Any]] = [handling, keeping, out_of_time]
        try:
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            if handling.done():
                return await self._finish(lease, handling, writes)
            lease.is_lost = True
            handling.cancel()
            if out_of_time.done():
                await self._release(lease, RetryLater(0))
            else:
                log.warning("cancelled the handler of %s: its lease is lost", self._name(lease))
                # The handler keeps its place until it has ended.
                await asyncio.wait([handling, out_of_time], return_when=asyncio.FIRST_COMPLETED)
            return None
        finally:
            lease.is_lost = True
            for task in tasks:
                task.cancel()
                task.add_done_callback(lambda task: task.cancelled() or task.exception())

    async def _handle(self, lease: Lease, writes: list[Statement]) -> None:
        await self._handler(AsyncJob(await decode(lease), lease, writes))

    async def _finish(
        self, lease: Lease, handling: asyncio.Task[None], writes: list[Statement]
    ) -> Lease | None:
        try:
            if handling.cancelled():
                raise RuntimeError("the handler raised CancelledError")
            handling.result()
            return await lease.commit(writes, wants_next=not self._stopping.is_set())
        except LeaseLost:
            log.warning("discarded the work on %s: its lease is lost", self._name(lease))
        except RetryLater as reason:
            await self._release(lease, reason)
        except Exception as error:
            log.exception("the work on %s has failed", self._name(lease))
            await self._release(lease, error)
        return None

    async def _release(self, lease: Lease, reason: Exception) -> None:
        try:
            with suppress(LeaseLost):
                await lease.release(reason)
        except Error as error:
            log.warning("%s returns only when its lease ends: %s", self._name(lease), error)

    def _name(self, lease: Lease) -> str:
        return f"message {lease.message['partition_id']}:{lease.message['offset']} of {self._topic}"
