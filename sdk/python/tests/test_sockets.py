"""Tests the connections of requests with servers that are slow, or close early."""

import asyncio
import gc
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager

import httpx
import pytest

from duetdb._sockets import use_asyncio
from harness import WAIT

# More than the buffers of two sockets hold.
PIECE, PIECES = bytes(range(256)) * 4096, 64
RESPONSE = b"HTTP/1.1 %d Any\r\nContent-Length: %d\r\n\r\n"


def run(test):
    """Calls `test(post, accept)`. The first starts a request, and the second gets its socket."""

    async def main():
        loop = asyncio.get_running_loop()
        with socket.create_server(("127.0.0.1", 0)) as server:
            server.setblocking(False)
            url = f"http://127.0.0.1:{server.getsockname()[1]}"
            client = use_asyncio(httpx.AsyncClient(trust_env=False, timeout=WAIT))

            def post(content=b"", **options):
                return asyncio.create_task(client.post(url, content=content, **options))

            @asynccontextmanager
            async def accept():
                with (await loop.sock_accept(server))[0] as connection:
                    head = b""
                    while not head.endswith(b"\r\n\r\n"):
                        head += await loop.sock_recv(connection, 1)
                    yield connection

            async with client, asyncio.timeout(WAIT):
                await test(post, accept)

    asyncio.run(main())


def test_large_bodies_arrive_whole_in_both_directions():
    body = PIECE * PIECES

    async def test(post, accept):
        loop, received, sent = asyncio.get_running_loop(), bytearray(), post(body)
        async with accept() as connection:
            while len(received) < len(body):
                received += await loop.sock_recv(connection, len(PIECE))
            await loop.sock_sendall(connection, RESPONSE % (200, len(body)) + received)
            assert (await sent).content == body

    run(test)


def test_an_upload_that_nobody_reads_stops_and_times_out():
    taken = []

    async def pieces():
        for at in range(PIECES):
            taken.append(at)
            yield PIECE

    async def test(post, accept):
        sent = post(pieces(), timeout=httpx.Timeout(WAIT, write=0.2))
        async with accept():
            with pytest.raises(httpx.WriteTimeout):
                await sent
        assert len(taken) < PIECES

    run(test)


def test_a_refusal_during_an_upload_is_read():
    async def test(post, accept):
        sent = post(PIECE * PIECES)
        async with accept() as connection:
            connection.send(RESPONSE % (413, 0))
            connection.shutdown(socket.SHUT_WR)
            loop = asyncio.get_running_loop()
            while not sent.done() and await loop.sock_recv(connection, len(PIECE)):
                pass
        assert (await sent).status_code == 413

    run(test)


def test_a_connection_that_was_closed_while_the_loop_was_blocked_is_not_used():
    async def test(post, accept):
        sent = post()
        async with accept() as connection:
            connection.send(RESPONSE % (200, 0))
            stream = (await sent).extensions["network_stream"]
            assert not stream.get_extra_info("is_readable")
        assert stream.get_extra_info("is_readable")
        sent = post()
        async with accept() as connection:
            connection.send(RESPONSE % (201, 0))
            assert (await sent).status_code == 201

    run(test)


def test_a_client_that_is_dropped_unclosed_closes_its_connections():
    async def main(server):
        loop = asyncio.get_running_loop()
        client = use_asyncio(httpx.AsyncClient(trust_env=False, timeout=WAIT))
        sent = asyncio.create_task(client.post(f"http://127.0.0.1:{server.getsockname()[1]}"))
        with (await loop.sock_accept(server))[0] as connection:
            await loop.sock_recv(connection, len(PIECE))
            connection.send(RESPONSE % (200, 0))
            await sent
            del client, sent
            # Until its next turn, the loop refers to the task.
            await asyncio.sleep(0)
            gc.collect()
            assert await loop.sock_recv(connection, 1) == b""

    with socket.create_server(("127.0.0.1", 0)) as server:
        server.setblocking(False)
        asyncio.run(asyncio.wait_for(main(server), WAIT))


def test_another_loop_leaves_the_closing_to_that_of_the_connection():
    """That of a forked process would otherwise change the selector of its parent."""

    async def test(post, accept):
        sent = post()
        async with accept() as connection:
            connection.send(RESPONSE % (200, 0))
            stream = (await sent).extensions["network_stream"]
            with ThreadPoolExecutor(1) as thread:
                thread.submit(asyncio.run, stream.aclose()).result(WAIT)
            assert not stream.get_extra_info("is_readable")
            assert await asyncio.get_running_loop().sock_recv(connection, 1) == b""

    run(test)
