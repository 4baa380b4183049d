"""Lets httpx use the transports of asyncio.

By default it uses AnyIO, which registers the socket and starts a timer for each read and write.
That would be an eighth of a worker's time, and half of that of a process that follows many answers.
"""

import asyncio
import selectors
import socket
import weakref
from collections.abc import Iterable
from contextlib import suppress
from ipaddress import ip_address
from itertools import zip_longest
from ssl import SSLContext
from typing import Any, cast

import httpcore
import httpx

# After this time the next address of a host is tried too, as RFC 8305 recommends.
_NEXT_ADDRESS_SECONDS = 0.25
# A shorter request leaves in one piece. Reading pauses while this much is unread.
_BUFFER_BYTES = 64 * 1024
# Windows has no `poll`, and elsewhere `select` refuses high numbers of sockets.
_Selector = getattr(selectors, "PollSelector", selectors.SelectSelector)


def use_asyncio(client: httpx.AsyncClient) -> httpx.AsyncClient:
    """Changes the direct connections of a client. Those to proxies stay as they are."""
    # httpx does not pass this option of httpcore on. A version without these names is only slower.
    pool = getattr(getattr(client, "_transport", None), "_pool", None)
    if isinstance(pool, httpcore.AsyncConnectionPool):
        pool._network_backend = _Backend()
    return client


class _Backend(httpcore.AnyIOBackend):
    def __init__(self) -> None:
        # The loop keeps its connections alive, also those of a client that was dropped unclosed.
        self._streams = weakref.WeakSet[_Stream]()
        weakref.finalize(self, _abort_all, self._streams).atexit = False

    async def connect_tcp(
        self,
        host: str,
        port: int,
        timeout: float | None = None,
        local_address: str | None = None,
        socket_options: Iterable[Any] | None = None,
    ) -> httpcore.AsyncNetworkStream:
        try:
            async with asyncio.timeout(timeout):
                stream = await _connect(await _addresses(host, port))
        except TimeoutError as error:
            raise httpcore.ConnectTimeout(error) from error
        except OSError as error:
            raise httpcore.ConnectError(error) from error
        self._streams.add(stream)
        return stream


async def _addresses(host: str, port: int) -> list[tuple[str, int]]:
    """Returns the addresses of a host, in which IPv6 and IPv4 alternate."""
    with suppress(ValueError):
        ip_address(host)
        return [(host, port)]
    # As a text, a malformed name would raise UnicodeError.
    lookup = asyncio.get_running_loop().getaddrinfo(host.encode(), port, type=socket.SOCK_STREAM)
    families: dict[int, list[Any]] = {}
    for family, _, _, _, address in await lookup:
        families.setdefault(family, []).append(address[:2])
    return [each for pair in zip_longest(*families.values()) for each in pair if each]


async def _connect(addresses: list[tuple[str, int]]) -> "_Stream":
    """Returns the first connection that succeeds. uvloop lacks `happy_eyeballs_delay`."""
    loop = asyncio.get_running_loop()
    attempts: set[asyncio.Task[tuple[asyncio.Transport, _Stream]]] = set()
    error: BaseException = OSError("the host has no address")
    try:
        while addresses or attempts:
            if addresses:
                attempts.add(loop.create_task(loop.create_connection(_Stream, *addresses.pop(0))))
            seconds = _NEXT_ADDRESS_SECONDS if addresses else None
            ended, _ = await asyncio.wait(
                attempts, timeout=seconds, return_when=asyncio.FIRST_COMPLETED
            )
            for attempt in ended:
                attempts.remove(attempt)
                if (failure := attempt.exception()) is None:
                    return attempt.result()[1]
                error = failure
        raise error
    finally:
        for attempt in attempts:
            if not (attempt.cancel() or attempt.cancelled() or attempt.exception()):
                attempt.result()[0].abort()


def _abort_all(streams: Iterable["_Stream"]) -> None:
    for stream in streams:
        stream.abort_soon()


class _Stream(asyncio.Protocol, httpcore.AsyncNetworkStream):
    """A connection, on which one read or write at a time is pending."""

    _transport: asyncio.Transport
    # Reading pauses below TLS, because uvloop discards what TLS holds back when the peer closes.
    _tcp: asyncio.Transport

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._unread = bytearray()
        self._unsent: list[bytes] = []
        self._is_full = self._has_ended = self._is_lost = False
        self._error: Exception | None = None
        # Its result is false if the deadline has passed.
        self._waiter: asyncio.Future[bool] | None = None
        # The deadline of the pending wait. The timer can still be that of an earlier one.
        self._deadline: float | None = None
        self._timer: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = self._tcp = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        self._unread += data
        if len(self._unread) > _BUFFER_BYTES:
            self._tcp.pause_reading()
        self._wake(True)

    def eof_received(self) -> None:
        self._has_ended, self._deadline = True, None
        self._check_deadline()
        self._wake(True)

    def connection_lost(self, exc: Exception | None) -> None:
        self._is_lost, self._error = True, exc
        self.eof_received()

    def pause_writing(self) -> None:
        self._is_full = True

    def resume_writing(self) -> None:
        self._is_full = False
        self._wake(True)

    async def read(self, max_bytes: int, timeout: float | None = None) -> bytes:
        self._flush()
        while not (self._unread or self._has_ended):
            self._tcp.resume_reading()
            await self._wait(timeout, httpcore.ReadTimeout)
        if self._error and not self._unread:
            raise httpcore.ReadError(self._error) from self._error
        data = bytes(self._unread[:max_bytes])
        del self._unread[:max_bytes]
        return data

    async def write(self, buffer: bytes, timeout: float | None = None) -> None:
        self._unsent.append(buffer)
        if sum(map(len, self._unsent)) < _BUFFER_BYTES:
            return
        self._flush()
        # A fast upload must not keep the loop from its other work.
        await asyncio.sleep(0)
        while self._is_full and not self._has_ended:
            await self._wait(timeout, httpcore.WriteTimeout)
        if self._has_ended:
            # httpcore then reads the response, with which the node may have refused the request.
            raise httpcore.WriteError

    def _flush(self) -> None:
        if self._unsent and not self._transport.is_closing():
            self._transport.write(b"".join(self._unsent))
        self._unsent.clear()

    async def _wait(self, timeout: float | None, late: type[Exception]) -> None:
        self._waiter = self._loop.create_future()
        if timeout is not None:
            self._deadline = self._loop.time() + timeout
            if not self._timer or self._timer.when() > self._deadline:
                self._check_deadline()
        try:
            if not await self._waiter:
                raise late
        finally:
            self._deadline = None

    def _wake(self, is_in_time: bool) -> None:
        if self._waiter and not self._waiter.done():
            self._waiter.set_result(is_in_time)

    def _check_deadline(self) -> None:
        if self._timer:
            self._timer.cancel()
            self._timer = None
        if self._deadline is None:
            return
        if self._loop.time() < self._deadline:
            self._timer = self._loop.call_at(self._deadline, self._check_deadline)
        else:
            self._wake(False)

    def _abort(self) -> None:
        if not self._is_lost:
            self._transport.abort()

    def abort_soon(self) -> None:
        """Lets the connection's own loop close it, if that ever runs again."""
        with suppress(RuntimeError):
            self._loop.call_soon_threadsafe(self._abort)

    async def aclose(self) -> None:
        if asyncio.get_running_loop() is self._loop:
            self._abort()
        else:
            # A forked process would remove the socket from the selector of its parent.
            self.abort_soon()
        # The socket closes in the next turn of the loop.
        await asyncio.sleep(0)

    async def start_tls(
        self,
        ssl_context: SSLContext,
        server_hostname: str | None = None,
        timeout: float | None = None,
    ) -> httpcore.AsyncNetworkStream:
        try:
            if self._transport.is_closing():
                raise ConnectionResetError("the connection was closed before the handshake")
            secured = await self._loop.start_tls(
                self._transport,
                self,
                ssl_context,
                server_hostname=server_hostname,
                ssl_handshake_timeout=timeout,
            )
        except OSError as error:
            raise httpcore.ConnectError(error) from error
        self._transport = secured or self._transport
        return self

    def get_extra_info(self, info: str) -> Any:
        if info != "is_readable":
            return self._transport.get_extra_info(info)
        if self._unread or self._has_ended or self._transport.is_closing():
            return True
        # A loop that was blocked has not yet noticed that the node has closed an idle connection.
        with _Selector() as selector:
            selector.register(self._transport.get_extra_info("socket"), selectors.EVENT_READ)
            return bool(selector.select(0))
