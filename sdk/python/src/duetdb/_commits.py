"""Sends the first attempts of a client's waiting commits in one request."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from copy import copy
from dataclasses import dataclass
from functools import partial
from typing import Any, TypeAlias

import httpx

from ._credentials import Bearer
from ._errors import Error, Unavailable, from_body
from ._json import loads
from ._nodes import Node
from ._request import Request
from ._tracing import untraced

_COMMITS = "/v1/api/sql/commits"
# Another request begins at these limits of the server.
_REQUEST_COMMITS = 256
_REQUEST_BYTES = 1024 * 1024
# More than a commit adds to a request besides its body: its key, its trace and their names.
_ENTRY_BYTES = 256
# A larger commit goes singly.
_COMMIT_BYTES = 64 * 1024
# The longest time for which an unfinished request holds later commits back.
_HOLD_SECONDS = 0.03
# Commits go singly for this long after a proxy has refused the route.
_REFUSED_SECONDS = 60
_REFUSALS = (403, 404, 405)

#: The successful response to a commit that has travelled with others.
Body: TypeAlias = dict[str, Any]
#: Sends a request once, and adds its node to the list if that seems to hang.
Attempt: TypeAlias = Callable[[Node, Request, list[Node]], Awaitable[httpx.Response | Error]]


@dataclass(eq=False, slots=True)
class _Commit:
    node: Node
    request: Request
    left: list[Node]
    #: None tells the caller to send it singly.
    outcome: asyncio.Future[Body | Error | None]


class Commits:
    """Gathers the commits that arrive until the latest request has ended."""

    def __init__(self, attempt: Attempt) -> None:
        self._attempt = attempt
        self._waiting: list[_Commit] = []
        self._departure: asyncio.Handle | None = None
        # The commits of the latest request, until that request has ended.
        self._latest: list[_Commit] = []
        self._held_until = 0.0
        self._refused_until = 0.0
        self._in_flight: dict[asyncio.Task[None], list[_Commit]] = {}

    def takes(self, request: Request) -> bool:
        """Returns true if the next attempt of a request can travel with others."""
        return (
            request.may_share
            and len(request.content["content"]) <= _COMMIT_BYTES
            and time.monotonic() >= self._refused_until
        )

    async def attempt(
        self, node: Node, request: Request, left: list[Node]
    ) -> httpx.Response | Body | Error:
        """Sends a commit once, and returns as soon as it has its own outcome."""
        commit = _Commit(node, request, left, asyncio.get_running_loop().create_future())
        self._waiting.append(commit)
        if not self._departure:
            self._schedule()
        try:
            outcome = await commit.outcome
            return await self._attempt(node, request, left) if outcome is None else outcome
        except asyncio.CancelledError:
            self._drop_abandoned()
            raise
        finally:
            self._release([commit])

    def _schedule(self) -> None:
        loop = asyncio.get_running_loop()
        # A request serves many jobs, so it must not join the trace of one of them.
        if self._latest:
            self._departure = loop.call_at(self._held_until, self._depart, context=untraced())
        else:
            self._departure = loop.call_soon(self._depart, context=untraced())

    def _release(self, group: list[_Commit]) -> None:
        """Lets the waiting commits leave, if they wait for the request of these."""
        if self._latest == group:
            self._latest = []
            if self._departure:
                self._departure.cancel()
                self._schedule()

    def _depart(self) -> None:
        waiting, self._waiting = self._waiting, []
        self._departure, self._latest = None, []
        self._held_until = asyncio.get_running_loop().time() + _HOLD_SECONDS
        for group in _groups(waiting):
            self._latest = group
            if len(group) == 1 or time.monotonic() < self._refused_until:
                for commit in group:
                    commit.outcome.set_result(None)
            else:
                task = asyncio.create_task(self._send(group))
                self._in_flight[task] = group
                task.add_done_callback(self._in_flight.pop)

    async def _send(self, group: list[_Commit]) -> None:
        node, left = group[0].node, list[Node]()
        body = b'{"commits":[%b]}' % b",".join([_entry(each.request) for each in group])
        request = Request("POST", _COMMITS, {"content": body}, bearer=group[0].request.bearer)
        request.read = partial(self._read, group)
        message = f"no response from {node.url}: the outcome of the commit is missing"
        failure: Error = Unavailable(message, "NO_RESPONSE", retryable=True, maybe_applied=True)
        try:
            # If the cause lasts, each commit gets its own error from its own request.
            with suppress(Exception):
                if isinstance(outcome := await self._attempt(node, request, left), Error):
                    failure = outcome
        finally:
            # Other errors concern only the shared request, such as its size for a proxy.
            is_attempt = isinstance(failure, Unavailable)
            for commit in group:
                if not commit.outcome.done():
                    commit.left.extend(left)
                    commit.request.is_in_doubt |= failure.maybe_applied
                    commit.outcome.set_result(copy(failure) if is_attempt else None)
            # The jobs of the last lines run first, so that their next commits join.
            asyncio.get_running_loop().call_soon(self._release, group)

    async def _read(self, group: list[_Commit], response: httpx.Response) -> None:
        if response.status_code in _REFUSALS:
            self._refused_until = time.monotonic() + _REFUSED_SECONDS
        if not response.is_success:
            await response.aread()
            return
        rest = bytearray()
        # `aiter_lines` would also split at U+2028, which a message can contain.
        async for chunk in response.aiter_bytes():
            rest += chunk
            if b"\n" in chunk:
                *lines, rest = rest.split(b"\n")
                for text in lines:
                    line = loads(text.decode())
                    if not (outcome := group[line["commit"]].outcome).done():
                        outcome.set_result(_outcome(line))
                self._drop_abandoned()

    def _drop_abandoned(self) -> None:
        """Ends the requests in which only cancelled commits remain, so that nodes give these up."""
        for task, group in self._in_flight.items():
            is_over = all(each.outcome.done() for each in group)
            if is_over and not task.cancelling() and any(it.outcome.cancelled() for it in group):
                task.cancel()


def _groups(commits: list[_Commit]) -> Iterator[list[_Commit]]:
    """Yields the commits of each request. Cancelled ones are left out."""
    alike: dict[tuple[Node, Bearer | None], list[_Commit]] = {}
    for commit in commits:
        if not commit.outcome.done():
            alike.setdefault((commit.node, commit.request.bearer), []).append(commit)
    for members in alike.values():
        start = size = 0
        for at, commit in enumerate(members):
            own_size = len(commit.request.content["content"]) + _ENTRY_BYTES
            if at - start == _REQUEST_COMMITS or size + own_size > _REQUEST_BYTES:
                yield members[start:at]
                start, size = at, 0
            size += own_size
        yield members[start:]


def _entry(request: Request) -> bytes:
    # The SDK has made both values, and neither needs escaping.
    head = f'"idempotency_key":"{request.headers["Idempotency-Key"]}"'
    if request.traceparent:
        head += f',"traceparent":"{request.traceparent}"'
    return b'{%b,"request":%b}' % (head.encode(), request.content["content"])


def _outcome(line: dict[str, Any]) -> Body | Error:
    body: Body = line["response"]
    if httpx.codes.is_success(line["status"]):
        return body
    error = from_body(body)
    error.retry_after = line.get("retry_after")
    return error
