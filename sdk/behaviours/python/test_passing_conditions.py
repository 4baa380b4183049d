"""Conditions that pass, and must neither end a worker nor cost a job an attempt."""

import socket
import time

from duetdb import Client
from harness import URLS
from helpers import Response

FOREIGN = [
    Response(404, "text/plain", [b"404 page not found"]),
    Response(403, "text/html", [b"<h1>Forbidden</h1>"]),
    Response(401, "application/json", [b'{"error": "unauthorized"}']),
    Response(200, "text/html", [b"<h1>Back soon</h1>"]),
    Response(200, "application/json", [b'{"messages": ["Back soon"], "results": []}']),
    Response(302, "text/html", []),
]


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
