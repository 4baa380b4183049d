"""Keeps the connections of requests whose responses are read at once."""

import time
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import aclosing

import httpx

_IDLE_MAX = 32
_IDLE_SECONDS = 5.0


class Pool:
    """Gives each request a client of its own, and reuses the one that was used last.

    The pool of httpx compares all its connections with each other for each request. With hundreds
    of jobs, that would take most of a worker's time.
    """

    def __init__(self, new_client: Callable[[], httpx.AsyncClient]) -> None:
        self._new_client = new_client
        self._clients: set[httpx.AsyncClient] = set()
        # Each with the time of its last use, oldest first.
        self._idle: deque[tuple[float, httpx.AsyncClient]] = deque()
        # When a node has last closed a connection. It may be stopping, and wait for the others.
        self._closed_at = 0.0
        self._is_closed = False

    async def send(
        self,
        request: httpx.Request,
        read: Callable[[httpx.Response], Awaitable[None]] | None = None,
    ) -> httpx.Response:
        """Returns the response with its body, unless `read` has consumed that."""
        oldest = max(self._closed_at, time.monotonic() - _IDLE_SECONDS)
        while self._idle and (len(self._idle) > _IDLE_MAX or self._idle[0][0] < oldest):
            _, client = self._idle.popleft()
            self._clients.discard(client)
            await client.aclose()
        if self._is_closed:
            raise RuntimeError("Cannot send a request, as the client has been closed.")
        client = self._idle.pop()[1] if self._idle else self._new_client()
        self._clients.add(client)
        try:
            response = await client.send(request, stream=read is not None)
            if read:
                async with aclosing(response):
                    await read(response)
            if response.headers.get("connection") == "close":
                self._closed_at = time.monotonic()
            return response
        finally:
            self._idle.append((time.monotonic(), client))

    async def close(self) -> None:
        """Closes all connections, also those of requests in flight."""
        self._is_closed = True
        while self._clients:
            await self._clients.pop().aclose()
