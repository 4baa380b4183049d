"""Chooses the node for requests, and finds nodes that hang.

A deadline says how long a statement may take, and nothing about its node. So while something waits
for a silent node, the client probes it. If the node ignores the probe and another one responds,
everything that waits for it fails like a broken connection.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Sequence
from contextlib import suppress
from typing import TypeVar

import httpx

from ._tracing import untraced

T = TypeVar("T")

# The times of a probe are counted in ticks, so that a stall of this process is only one of them.
_TICK_SECONDS = 0.2
_TICKS_BETWEEN_PROBES = 5
_TICKS_UNTIL_HUNG = 10
_PROBE_SECONDS = 5.0
# The silence after which a node is probed. An idle stream gets a comment every 1.5 s.
_REQUEST_SILENCE_SECONDS = 1.0
_STREAM_SILENCE_SECONDS = 2.0


class Interrupted(httpx.ReadError):
    """The client has stopped waiting for a node."""


class Node:
    """What a client knows about one URL."""

    def __init__(self, url: str) -> None:
        self.url = url
        #: True from the verdict until the node sends anything.
        self.is_hung = False
        self.heard_at = 0.0
        #: The start of everything that waits for this node, and whether it is a stream.
        self.waits: dict[asyncio.Timeout, tuple[float, bool]] = {}
        self.probe: asyncio.Task[None] | None = None
        self.probe_answered_at = 0.0
        #: The time of the first unanswered probe, and the ticks since then.
        self.suspected_at = 0.0
        self.ticks = 0

    def hear(self) -> None:
        """Notes a sign of life."""
        self.heard_at, self.is_hung, self.ticks = time.monotonic(), False, 0

    def is_silent(self, now: float) -> bool:
        """Returns true if something has waited too long for a sign of life."""
        return any(
            now - max(since, self.heard_at)
            >= (_STREAM_SILENCE_SECONDS if is_stream else _REQUEST_SILENCE_SECONDS)
            for since, is_stream in self.waits.values()
        )

    def interrupt(self, *, only_streams: bool = False) -> None:
        """Raises Interrupted in everything that waits for this node."""
        for wait, (_, is_stream) in self.waits.items():
            if (is_stream or not only_streams) and not wait.expired():
                wait.reschedule(0)


class Nodes:
    """The nodes of a client."""

    def __init__(self, urls: Sequence[str], http: httpx.AsyncClient) -> None:
        self.all = [Node(url) for url in urls]
        #: The node that gets the next request.
        self.preferred = self.all[0]
        self._http = http
        self._judge: asyncio.Task[None] | None = None

    def close(self) -> None:
        for task in [self._judge, *(node.probe for node in self.all)]:
            if task:
                task.cancel()

    def leave(self, failed: Node) -> None:
        """Prefers the next node that does not hang, unless another request has moved already."""
        if self.preferred is not failed:
            return
        at = self.all.index(failed)
        for node in self.all[at + 1 :] + self.all[:at]:
            if not node.is_hung:
                self.preferred = node
                return
            self._probe(node)

    async def wait(self, node: Node, work: Awaitable[T], *, is_stream: bool = False) -> T:
        """Waits for bytes from a node. Raises Interrupted if it hangs."""
        if len(self.all) > 1 and (self._judge is None or self._judge.done()):
            self._judge = asyncio.create_task(self._judge_all(), context=untraced())
        wait = asyncio.timeout(None)
        try:
            async with wait:
                node.waits[wait] = (time.monotonic(), is_stream)
                result = await work
        except TimeoutError:
            raise Interrupted("the node hangs") from None
        finally:
            node.waits.pop(wait, None)
        node.hear()
        return result

    async def _judge_all(self) -> None:
        while True:
            await asyncio.sleep(_TICK_SECONDS)
            for node in self.all:
                self._examine(node)
            if not any(node.waits for node in self.all):
                return

    def _examine(self, node: Node) -> None:
        now = time.monotonic()
        if not node.is_silent(now):
            node.ticks = 0
            return
        if node.ticks == 0:
            node.suspected_at = now
        if node.ticks % _TICKS_BETWEEN_PROBES == 0:
            for each in self.all if node.ticks else [node]:
                self._probe(each)
        node.ticks += 1
        if node.ticks <= _TICKS_UNTIL_HUNG:
            return
        alive = [each for each in self.all if each.probe_answered_at > node.suspected_at]
        if alive := [each for each in alive if not each.is_hung]:
            node.is_hung, node.ticks = True, 0
            if self.preferred not in alive:
                self.preferred = alive[0]
            node.interrupt()

    def _probe(self, node: Node) -> None:
        async def ask() -> None:
            # RuntimeError means that the client was closed.
            with suppress(httpx.HTTPError, RuntimeError):
                url = f"{node.url}/v1/api/healthcheck"
                if (await self._http.get(url, timeout=_PROBE_SECONDS)).status_code < 500:
                    node.hear()
                    node.probe_answered_at = node.heard_at

        if node.probe is None or node.probe.done():
            node.probe = asyncio.create_task(ask(), context=untraced())


class WatchedStream(httpx.AsyncByteStream):
    """The body of a response, which raises Interrupted if its node hangs."""

    def __init__(self, body: httpx.AsyncByteStream, nodes: Nodes, node: Node) -> None:
        self._body = body
        self._nodes = nodes
        self._node = node

    async def __aiter__(self) -> AsyncIterator[bytes]:
        chunks = aiter(self._body)
        with suppress(StopAsyncIteration):
            while True:
                yield await self._nodes.wait(self._node, anext(chunks), is_stream=True)

    async def aclose(self) -> None:
        await self._body.aclose()
