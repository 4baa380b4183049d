"""Conditions that pass, and must neither end a worker nor cost a job an attempt."""

import asyncio
import socket
import time
from contextlib import aclosing

import pytest
from duetdb import AsyncClient, Client
from harness import ASK, REPLY, URLS, answers, group
from helpers import Response, one_attempt
from test_wake_ups import SECRET, signed

FOREIGN = [
    Response(404, "text/plain", [b"404 page not found"]),
    Response(403, "text/html", [b"<h1>Forbidden</h1>"]),
    Response(401, "application/json", [b'{"error": "unauthorized"}']),
    Response(200, "text/html", [b"<h1>Back soon</h1>"]),
    Response(200, "application/json", [b'{"messages": ["Back soon"], "results": []}']),
    Response(302, "text/html", []),
]


def test_a_client_outlives_its_event_loop(root, alice, ns, caplog):
    async def answer(job):
        # So many requests at once have to queue.
        await asyncio.gather(*(job.query("SELECT 1") for _ in range(4)))
        job.write(REPLY, [f"{job.key} {job.attempt}"])

    async def first_change():
        async with aclosing(db.follow("tokens")) as changes:
            return (await anext(changes)).kind

    one_attempt(root, ns)
    db = AsyncClient(namespace=ns)
    wake = db.wake_handler("questions", "agent", answer, secret=SECRET)
    worker = db.worker("questions", "agent", answer)
    for n in range(2):
        alice.sql(ASK, [f"woken {n}"])
        assert asyncio.run(wake(*signed(ns))) == 200
        alice.sql(ASK, [f"polled {n}"])
        asyncio.run(worker.run_until_idle())
        assert asyncio.run(first_change()) == "ready"
    asyncio.run(db.close())
    with pytest.raises(RuntimeError, match="has been closed"):
        asyncio.run(db.sql("SELECT 1"))
    assert answers(alice) == ["polled 0 1", "polled 1 1", "woken 0 1", "woken 1 1"]
    assert (group(root, ns)["lag"], caplog.messages) == (0, [])


def test_a_slow_name_lookup_is_no_timeout(monkeypatch):
    """A second lookup would have to fit into the same timeout."""
    lookups, port = [], int(URLS[0].rpartition(":")[2])

    def resolve(host, *_, **__):
        lookups.append(host)
        time.sleep(0.6)
        addresses = [refusing.getsockname(), silent.getsockname(), ("127.0.0.1", port)]
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", each) for each in addresses]

    with (
        socket.socket() as refusing,
        socket.create_server(("127.0.0.1", 0), backlog=0) as silent,
        # It fills the backlog, so further connections get no response.
        socket.create_connection(silent.getsockname()),
        Client(f"http://localhost:{port}") as db,
    ):
        refusing.bind(("127.0.0.1", 0))
        monkeypatch.setattr(socket, "getaddrinfo", resolve)
        assert db.sql("SELECT 1 AS n") == [{"n": 1}]
    assert lookups == [b"localhost"]
