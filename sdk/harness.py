"""Helpers for tests. cluster-tests/tests/cluster/sdk.rs provides the cluster."""

import os
import socket
import time
from pathlib import Path

ROOT = Path(__file__).parent.parent
URLS = os.environ["DUET_URL"].split(",")
PASSWORD = "correct horse"
WAIT = 60


def fault(line):
    """Sends `kill N`, `start N`, `pause N`, `resume N` or `leader`, and returns the node."""
    with socket.create_connection(("127.0.0.1", int(os.environ["DUET_TEST_CONTROL"]))) as control:
        control.sendall(f"{line}\n".encode())
        return int(control.recv(16))


def urls_from(node):
    return URLS[node:] + URLS[:node]


def until(ask):
    """Returns the first true result. The cluster does not notify the test, so it asks again."""
    deadline = time.monotonic() + WAIT
    while not (result := ask()):
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.02)
    return result
