"""The requests that concern one leased message. They are repeated as long as an outage lasts."""

import asyncio
import logging
import math
import os
import socket
import time
import uuid
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import partial
from itertools import count, islice
from typing import Any, TypeVar

from ._api import Api, new_key
from ._children import ChildFailed
from ._errors import Error, LeaseLost, Reject, RetryLater, Waiting, causes, describe, is_transient
from ._request import Request
from ._sql import Statement, literal, qualified, statement
from ._tracing import WorkSpan
from ._transaction import AsyncTransaction
from ._transport import backoff
from ._values import Row
from ._writes import Writes

T = TypeVar("T")

log = logging.getLogger("duetdb")

LOST = "the worker no longer holds the message"
WAITS = "the job waits, and its handler will be called again"

_BACKOFF_MAX_SECONDS = 300
# The longest delay that the server takes.
_DELAY_MAX_SECONDS = 12 * 3600
# A request is given up when it has failed this often and this long although the cluster works.
_HOPELESS_FAILURES = 3
_HOPELESS_SECONDS = 60
# The server's default of `max_deliveries` for a group with a dead-letter topic.
_DEAD_LETTER_ATTEMPTS = 5


def worker_name() -> str:
    """Returns the host and the process id, by which the history of a group names this worker."""
    return f"{socket.gethostname()[:60]}:{os.getpid()}"


def _attempts_max(options: Mapping[str, Any]) -> float:
    default = _DEAD_LETTER_ATTEMPTS if options.get("dead_letter") else math.inf
    return options.get("max_deliveries") or default


class Lease:
    """A worker's claim to a message."""

    def __init__(self, api: Api, group: str, seconds: int, delivery: dict[str, Any]) -> None:
        self.api = api
        self.id: str = delivery["lease_id"]
        self.message: dict[str, Any] = delivery["messages"][0]
        position = self.message.get("schema")
        #: The columns that the row had when it was written, if the worker may read its table.
        self.columns: list[dict[str, Any]] | None = (
            None if position is None else delivery["schemas"][position]
        )
        self.writes = Writes()
        #: The `n` of tokens in ordinary tables, whose key need not include the question.
        self.token_numbers = count()
        #: The span of the run, once it has begun.
        self.span = WorkSpan()
        self._group = group
        self._target = f"{qualified(self.message['topic_id'])} GROUP {literal(group)}"
        self._seconds = seconds
        self._extended_at = time.monotonic()
        # A node that hangs must not use up the lease, so leave time to try another one.
        self.timeout = min(max(seconds / 6, 1), 10)
        self._handler_requests: set[asyncio.Timeout] = set()
        #: True once the worker knows that the message is cancelled.
        self.is_cancelled = False
        #: True once a WAIT has let the message go.
        self.is_waiting = False
        #: The job's methods raise this once the run has to end, although the lease lasts.
        self.ending: BaseException | None = None
        #: Done when the job waits, or when the grace time of its cancel is over.
        self.ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.has_wait_in_flight = False
        #: The errors of steps whose results cannot be stored, which each attempt would repeat.
        self.incurable: list[Exception] = []
        #: The errors after which every group gives the message up, if they end the handler.
        self.fatal: list[Exception] = []
        #: The JSON that the handler of a child has returned.
        self.result: str | None = None
        #: The delay after a failed attempt, if it replaces the backoff of the group.
        self.retry_seconds: float | None = None
        #: True once this run has committed a step.
        self.has_progressed = False
        self._at_interrupt: set[Callable[[], None]] = set()

    @property
    def is_interrupted(self) -> bool:
        """True if the handler should end, because its job is cancelled or closed."""
        return self.is_cancelled or self.writes.is_closed

    @contextmanager
    def traced(self) -> Iterator[None]:
        """Runs the block in the span of the job."""
        self.span = WorkSpan.of_job(self.message, self._group, worker_name)
        try:
            with self.span.active():
                yield
        finally:
            self.span.end()

    def check(self) -> None:
        """Raises Waiting or LeaseLost if the handler can no longer use its job."""
        if self.is_waiting:
            raise Waiting(WAITS)
        self.writes.check()
        if self.ending:
            raise self.ending

    def end_handler(self, reason: str) -> None:
        """Lets the handler's requests raise LeaseLost with this text, also those in flight."""
        self.writes.close(reason)
        while self._handler_requests:
            self._handler_requests.pop().reschedule(0)
        self._interrupt()

    def lose(self) -> None:
        """Notes that the cluster has ended the lease."""
        # Another request can notice the effect of a WAIT before the response to that arrives.
        if self.has_wait_in_flight and not self.writes.is_closed:
            self.is_waiting = True
            self._end()
        self.end_handler(LOST)

    def cancel(self, remaining_seconds: float) -> None:
        """Notes that the message is cancelled. The handler can use its job for the given time."""
        if not self.is_cancelled:
            self.is_cancelled = True
            timer = asyncio.get_running_loop().call_later(remaining_seconds, self._end)
            self.ended.add_done_callback(lambda _: timer.cancel())
            self._interrupt()

    @contextmanager
    def at_interrupt(self, call: Callable[[], None]) -> Iterator[None]:
        """Calls the function once, in the event loop, if the job is interrupted in the block."""
        self._at_interrupt.add(call)
        try:
            yield
        finally:
            self._at_interrupt.discard(call)

    def _interrupt(self) -> None:
        # Other threads change the set, so iterate over a copy.
        for call in self._at_interrupt.copy():
            self._at_interrupt.discard(call)
            call()

    def _end(self) -> None:
        if not self.ended.done():
            self.ended.set_result(None)

    async def during_handler(self, send: Callable[[], Awaitable[T]]) -> T:
        """Sends a request of the handler until it ends, or the handler has to."""
        self.check()
        scope = asyncio.timeout(None)
        try:
            async with scope:
                self._handler_requests.add(scope)
                return await self._outlast(send)
        except TimeoutError:
            self.check()
            raise
        finally:
            self._handler_requests.discard(scope)

    async def keep(self) -> None:
        """Extends the lease. Returns when the cluster refuses that for good."""
        with suppress(Error):
            while True:
                await asyncio.sleep(self._extended_at + self._seconds / 3 - time.monotonic())
                await self._extend()

    def fence(self) -> dict[str, str]:
        """Returns the fields with which a request names the lease."""
        return {"topic_id": self.message["topic_id"], "group_id": self._group, "lease_id": self.id}

    async def write(self, write: Statement) -> None:
        """Commits a statement that may be repeated, if the lease still lasts."""
        body = [self._own("FENCE"), write]
        request = self.api.request(body, {}, timeout=self.timeout, is_background=True)
        await self._fenced(lambda: self.api.transport.send(request))

    async def steps(self) -> dict[str, Row]:
        """Returns the stored steps and waits of the message by their names."""
        request = self.api.request(self._own("SHOW STEPS"), {}, is_background=True)
        return {row["name"]: row for row in await self._fenced(lambda: self.api.result(request))}

    async def commit_step(self, name: str, result: str, writes: Writes) -> None:
        """Commits the writes of a step together with its result, which is JSON."""
        if writes.note:
            step = self._own("STEP", " NAME $2 RESULT $3 NOTE $4", name, result, writes.note)
        else:
            step = self._own("STEP", " NAME $2 RESULT $3", name, result)
        await self._commit_step(step, writes)

    async def spawn(self, name: str, topic: str, group: str, payload: str) -> None:
        """Commits a step that appends a child. The payload is JSON."""
        rest = f" NAME $2 INTO {qualified(self.api.name(topic))} GROUP $3 PAYLOAD $4"
        await self._commit_step(self._own("SPAWN", rest, name, group, payload), Writes())

    async def _commit_step(self, step: Statement, writes: Writes) -> None:
        if request := self._commit_request(writes, step, {}):
            await self._fenced(partial(self.api.transport.json, request))
        else:
            await self._fenced(lambda: self._commit_in_transaction(writes, step))
        self.has_progressed = True

    async def wait(self, waits: Mapping[str, Mapping[str, object]]) -> Row:
        """Returns the record of the wait that was over first, or closes the job and raises Waiting.

        `waits` has the options of each wait by its name.
        """
        clauses: list[str] = []
        params: list[object] = []
        for name, options in waits.items():
            first = len(params) + 2
            listed = ", ".join(f"{option} = ${at}" for at, option in enumerate(options, first + 1))
            clauses.append(f" NAME ${first} WITH ({listed})")
            params += [name, *options.values()]
        wait = self._own("WAIT", ",".join(clauses), *params)
        request = self.api.request(wait, {}, is_background=True)
        self.has_wait_in_flight = True
        try:
            [record] = await self.during_handler(lambda: self.api.result(request))
            if record["state"] == "waiting":
                self.lose()
        except LeaseLost:
            # An attempt whose response was lost may have let the message go.
            self.has_wait_in_flight = request.is_in_doubt
            self.lose()
            self.check()
            raise
        finally:
            self.has_wait_in_flight = False
        self.check()
        return record

    async def _fenced(self, send: Callable[[], Awaitable[T]]) -> T:
        """Sends a request of the handler that fails if the lease has ended."""
        try:
            return await self.during_handler(send)
        except LeaseLost:
            self.lose()
            self.check()
            raise

    async def commit(self, wants_next: bool, abandon: Callable[[str], None]) -> "Lease | None":
        """Commits the writes together with the acknowledgement.

        With `wants_next`, a commit of one request leases the next message, if one is ready.
        `abandon` gets the id of its claim if a lost response may have had that message.
        """
        ack = self._own("ACK", " RESULT $2", self.result) if self.result else self._own("ACK")
        claim_id = uuid.uuid4().hex
        claim = {"lease_seconds": self._seconds, "payload_format": "json"}
        names = {"claim_id": claim_id, "consumer_id": worker_name()}
        fields = {"next": claim, "column_types": True, **names} if wants_next else {}
        request = self._commit_request(self.writes, ack, fields)
        if request is None:
            await self._outlast(lambda: self._commit_in_transaction(self.writes, ack))
            return None
        try:
            delivery = (await self._outlast(lambda: self.api.transport.json(request))).get("next")
            if delivery and delivery["messages"]:
                wants_next = False
                return Lease(self.api, self._group, self._seconds, delivery)
            return None
        except asyncio.CancelledError:
            request.is_in_doubt = True
            raise
        finally:
            if wants_next and request.is_in_doubt:
                abandon(claim_id)

    def _commit_request(
        self, writes: Writes, own: Statement, fields: Mapping[str, object]
    ) -> Request | None:
        """Returns the request that commits writes with an ACK or a STEP, if one is enough."""
        chunks = list(islice(writes.chunks([], [own]), 2))
        if len(chunks) > 1:
            return None
        body = chunks[0].statements
        return self.api.request(body, new_key(), fields, is_background=True, may_share=True)

    async def _commit_in_transaction(self, writes: Writes, own: Statement) -> None:
        async with AsyncTransaction(self.api, is_background=True) as transaction:
            # The server takes an ACK only in the first 64 MiB of a transaction.
            for chunk in writes.chunks([own], []):
                await transaction._write(*chunk)

    async def release(self, reason: BaseException) -> None:
        """Returns the message to its group."""
        plain: dict[str, Any] = {"count_attempt": False} if isinstance(reason, RetryLater) else {}
        try:
            await self._nack(plain | await self._details(reason))
        except LeaseLost:
            raise
        except Exception as error:
            log.warning("returning a message without its details: %s", describe(error))
            await self._nack(plain | {"delay_ms": 1000})

    async def _details(self, reason: BaseException) -> dict[str, Any]:
        if isinstance(reason, RetryLater):
            return {"delay_ms": round(min(reason.seconds, _DELAY_MAX_SECONDS) * 1000)}
        details: dict[str, Any] = {"error": describe(reason)}
        if isinstance(reason, Reject):
            return details | {"reject": True}
        options = await self._group_options()
        if self._is_hopeless(reason, options):
            details["reject"] = True
        elif self.retry_seconds:
            details["delay_ms"] = round(min(self.retry_seconds, _DELAY_MAX_SECONDS) * 1000)
        elif not options.get("backoff_ms") and not options.get("max_deliveries"):
            seconds = 2 ** min(self.message["deliveries"] - 1, 9)
            details["delay_ms"] = min(seconds, _BACKOFF_MAX_SECONDS) * 1000
        return details

    async def gives_up(self, reason: BaseException) -> bool:
        """Returns true if the message gets no further attempt after this failure."""
        if isinstance(reason, Reject | RetryLater | LeaseLost):
            return isinstance(reason, Reject)
        options = await self._group_options()
        is_last = self.message["deliveries"] >= _attempts_max(options)
        return is_last or self._is_hopeless(reason, options)

    def fatal_causes(self, reason: BaseException) -> list[BaseException]:
        """Returns the causes of a failure after which every group gives the message up."""
        return [
            cause
            for cause in causes(reason)
            if isinstance(cause, ChildFailed) or any(cause is each for each in self.fatal)
        ]

    def _is_hopeless(self, reason: BaseException, options: Mapping[str, object]) -> bool:
        if self.fatal_causes(reason):
            return True
        is_incurable = any(cause is each for cause in causes(reason) for each in self.incurable)
        # A group that never gives a message up keeps it until the handler is repaired.
        return is_incurable and _attempts_max(options) < math.inf

    async def _nack(self, fields: dict[str, Any]) -> None:
        request = self._request("nack", fields, new_key())
        await self._outlast(lambda: self.api.transport.send(request))

    async def _group_options(self) -> dict[str, Any]:
        """Returns the options of the group, or none if they cannot be read."""
        sql = """SELECT options::jsonb AS options FROM system.consumer_groups
                 WHERE topic_id = $1 AND group_id = $2 LIMIT 1"""
        query = statement(sql, [self.message["topic_id"], self._group])
        request = self.api.request(query, {}, is_background=True)
        groups: list[Row] = []
        with suppress(Error):
            groups = await self._outlast(lambda: self.api.result(request))
        return (groups[0]["options"] if groups else None) or {}

    async def _outlast(self, send: Callable[[], Awaitable[T]]) -> T:
        """Repeats a request through outages, but not for ever if the cluster extends the lease."""
        failures, since = 0, time.monotonic()
        while True:
            try:
                return await send()
            except Error as error:
                if not is_transient(error):
                    raise
                failures += 1
                # The lease may have ended by this very request, so let its repetition tell.
                with suppress(Error):
                    if await self._extend():
                        failures, since = 0, time.monotonic()
                is_slow = error.code == "DEADLINE_EXCEEDED" and failures > 1
                is_late = time.monotonic() - since >= _HOPELESS_SECONDS
                if is_slow or (is_late and failures >= _HOPELESS_FAILURES):
                    raise
            await asyncio.sleep(backoff(failures))

    async def _extend(self) -> bool:
        """Extends the lease, however long that takes. Returns true if an attempt has failed."""
        for failures in count():
            request = self._request("extend", {"lease_seconds": self._seconds}, {})
            request.retry_for, sent_at = 0, time.monotonic()
            try:
                await self.api.transport.send(request)
                break
            except Error as error:
                if not is_transient(error):
                    raise
            # The rest of the lease runs as soon as the cluster is back, so pause only briefly.
            await asyncio.sleep(backoff(min(failures, 3)))
        self._extended_at = max(self._extended_at, sent_at)
        return failures > 0

    def _own(self, verb: str, rest: str = "", *params: object) -> Statement:
        return statement(f"{verb} {self._target} LEASE $1{rest}", [self.id, *params])

    def _request(self, route: str, fields: dict[str, Any], headers: dict[str, str]) -> Request:
        path, content = f"/v1/api/topics/{route}", {"json": self.fence() | fields}
        return Request("POST", path, content, headers, timeout=self.timeout, is_background=True)
