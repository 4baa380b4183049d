"""Lets httpx read subscriptions with the streams of asyncio.

By default it uses AnyIO, which registers the socket and starts a timer for each read. A token is
one read, so that would be half of the work of a process that follows many answers.
"""

import asyncio
from collections.abc import Iterable
from ssl import SSLContext
from typing import Any

import httpcore
import httpx

# After this time AnyIO connects instead, because it tries the addresses of a host in parallel.
_CONNECT_SECONDS = 0.5


def use_asyncio_streams(client: httpx.AsyncClient) -> None:
    """Changes the direct connections of a client for GET. Those to proxies stay as they are."""
    # httpx does not pass this option of httpcore on. A version without these names is only slower.
    pool = getattr(getattr(client, "_transport", None), "_pool", None)
    if isinstance(pool, httpcore.AsyncConnectionPool):
        pool._network_backend = _Backend()


class _Backend(httpcore.AnyIOBackend):
    async def connect_tcp(
        self,
        host: str,
        port: int,
        timeout: float | None = None,
        local_address: str | None = None,
        socket_options: Iterable[Any] | None = None,
    ) -> httpcore.AsyncNetworkStream:
        try:
            async with asyncio.timeout(_CONNECT_SECONDS):
                return _Stream(*await asyncio.open_connection(host, port))
        except OSError:
            return await super().connect_tcp(host, port, timeout, local_address, socket_options)


class _Stream(httpcore.AsyncNetworkStream):
    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer
        self._loop = asyncio.get_running_loop()
        # The deadline of the pending read. The timer can still be that of an earlier read.
        self._deadline: float | None = None
        self._timer: asyncio.TimerHandle | None = None

    async def read(self, max_bytes: int, timeout: float | None = None) -> bytes:
        if timeout is not None:
            self._deadline = self._loop.time() + timeout
            if not self._timer or self._timer.when() > self._deadline:
                self._check_deadline()
        try:
            return await self._reader.read(max_bytes)
        except OSError as error:
            raise httpcore.ReadError(error) from error
        finally:
            self._deadline = None

    def _check_deadline(self) -> None:
        if self._timer:
            self._timer.cancel()
            self._timer = None
        if self._deadline is None:
            return
        if self._loop.time() < self._deadline:
            self._timer = self._loop.call_at(self._deadline, self._check_deadline)
        else:
            self._reader.set_exception(httpcore.ReadTimeout())

    async def write(self, buffer: bytes, timeout: float | None = None) -> None:
        # A request without a body needs no backpressure, and the next read reports a failure.
        if not self._writer.is_closing():
            self._writer.write(buffer)

    async def aclose(self) -> None:
        self._deadline = None
        self._check_deadline()
        self._writer.transport.abort()
        # The socket closes in the next turn of the loop.
        await asyncio.sleep(0)

    async def start_tls(
        self,
        ssl_context: SSLContext,
        server_hostname: str | None = None,
        timeout: float | None = None,
    ) -> httpcore.AsyncNetworkStream:
        try:
            await self._writer.start_tls(
                ssl_context, server_hostname=server_hostname, ssl_handshake_timeout=timeout
            )
        except OSError as error:
            raise httpcore.ConnectError(error) from error
        return self

    def get_extra_info(self, info: str) -> Any:
        if info == "is_readable":
            return self._reader.at_eof() or self._writer.is_closing()
        return self._writer.get_extra_info(info)
