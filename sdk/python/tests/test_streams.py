"""Tests the connections of subscriptions with a fake node."""

import asyncio
import ssl
import subprocess
import sys
from contextlib import aclosing, asynccontextmanager, suppress

import httpx
import pytest

from duetdb import AsyncClient, Unavailable
from duetdb._request import Request
from duetdb._sockets import _Stream
from harness import ROOT, WAIT

HEAD = b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Type: %b\r\n\r\n"
ROW = b'event: row\ndata: {"key": "k", "row": {"n": "1"}}\n\n'
COLUMNS = b'{"results": [{"schema": [{"name": "n", "data_type": "BigInt"}]}]}'


@asynccontextmanager
async def node(tls=None):
    """Yields the URL of a node whose streams are silent after a row, and its requests' targets."""
    targets = []

    async def serve(reader, writer):
        with suppress(OSError, EOFError, asyncio.CancelledError):
            targets.append((await reader.readuntil(b"\r\n\r\n")).split()[1].decode())
            if targets[-1].endswith("/stream"):
                writer.write(HEAD % b"text/event-stream" + ROW)
            else:
                kind = b"application/json\r\nContent-Length: %d" % len(COLUMNS)
                writer.write(HEAD % kind + COLUMNS)
            await reader.read()
        writer.transport.abort()

    server = await asyncio.start_server(serve, "127.0.0.1", 0, ssl=tls)
    async with server, asyncio.timeout(WAIT):
        port = server.sockets[0].getsockname()[1]
        yield f"{'https' if tls else 'http'}://127.0.0.1:{port}", targets


async def first_row(url, **options):
    async with AsyncClient(url, token="any", **options) as db, aclosing(db.follow("t")) as changes:
        return (await anext(changes)).row


def test_a_stream_checks_the_certificate(tmp_path):
    command = """openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=node
                 -addext subjectAltName=IP:127.0.0.1 -keyout key -out certificate"""
    subprocess.run(command.split(), cwd=tmp_path, check=True, capture_output=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "certificate", tmp_path / "key")
    trusting = ssl.create_default_context(cafile=tmp_path / "certificate")

    async def test():
        async with node(tls) as (url, targets):
            for address, context in [
                (url, ssl.create_default_context()),
                (url.replace("127.0.0.1", "localhost"), trusting),
            ]:
                with pytest.raises(Unavailable, match="CERTIFICATE_VERIFY_FAILED"):
                    await first_row(address, ssl=context)
            assert targets == []
            assert await first_row(url, ssl=trusting) == {"n": 1}

    asyncio.run(test())


def test_requests_and_streams_use_the_proxy_of_the_environment(monkeypatch):
    async def test():
        async with node() as (url, direct), node() as (proxy, proxied):
            monkeypatch.setenv("http_proxy", proxy)
            monkeypatch.setenv("no_proxy", "")
            assert await first_row(url) == {"n": 1}
        paths = ["tables/public.t/stream", "sql"]
        assert (direct, proxied) == ([], [f"{url}/v1/api/{path}" for path in paths])

    asyncio.run(test())


def test_a_silent_stream_times_out():
    async def test():
        async with node() as (url, _), AsyncClient(url, token="any") as db:
            # A stall of this process then only repeats the request.
            db._api.transport.has_connected = True
            response = await db._api.transport.send(Request("GET", "/stream", stream_silence=0.2))
            stream = response.extensions["network_stream"]
            assert isinstance(stream, _Stream)
            with pytest.raises(httpx.ReadTimeout):
                await response.aread()

    asyncio.run(test())


def test_streams_share_only_a_query_for_columns_that_begins_after_them():
    async def test():
        async with node() as (url, targets), AsyncClient(url, token="any") as db:
            first, *later = await asyncio.gather(
                *(db._api.stream_columns("t", None) for _ in "abcd")
            )
            assert len(targets) == 2
            assert all(each is not first and each["n"]("1") == 1 for each in later)

    asyncio.run(test())


def test_a_program_exits_quietly_with_an_open_stream():
    program = """import sys, duetdb
changes = duetdb.Client(sys.argv[1], token="any").follow("t")
next(changes)"""

    async def test():
        async with node() as (url, _):
            command = [sys.executable, "-c", program, url]
            options = {"cwd": ROOT / "sdk/python/src", "stderr": subprocess.STDOUT, "timeout": WAIT}
            assert await asyncio.to_thread(subprocess.check_output, command, **options) == b""

    asyncio.run(test())
