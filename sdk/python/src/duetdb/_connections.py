"""The parts of a client that belong to one event loop."""

import asyncio
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import suppress

import httpx

from ._commits import Attempt, Commits
from ._nodes import Nodes
from ._pool import Pool

# The number of background requests that begin in one turn of the event loop.
_STARTS_MAX = 2


class Connections:
    """The connections of a client in the running loop. They close when `asyncio.run` ends."""

    def __init__(
        self, urls: Sequence[str], new_client: Callable[[], httpx.AsyncClient], attempt: Attempt
    ) -> None:
        #: The client for streams and probes.
        self.http = new_client()
        self.pool = Pool(new_client)
        self.nodes = Nodes(urls, self.http)
        self.commits = Commits(attempt)
        self.starts = asyncio.Semaphore(_STARTS_MAX)
        self.is_closed = False
        # A loop has no hook for its end, but it closes the asynchronous generators that have begun.
        self._lifetime = self._until_closed()
        with suppress(StopIteration):
            self._lifetime.asend(None).send(None)

    async def close(self) -> None:
        self.is_closed = True
        self.nodes.close()
        await self.pool.close()
        await self.http.aclose()

    async def _until_closed(self) -> AsyncGenerator[None, None]:
        try:
            yield
        finally:
            await self.close()
