"""Helpers for tests. cluster-tests/tests/cluster/sdk.rs provides the cluster."""

import os
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import count, takewhile
from pathlib import Path

ROOT = Path(__file__).parent.parent
URLS = os.environ["DUET_URL"].split(",")
PASSWORD = "correct horse"
WAIT = 60
ASK = "INSERT INTO messages (chat_id, author, body) VALUES ($1, 'user', $1)"
REPLY = "INSERT INTO messages (chat_id, author, body) VALUES ('', 'agent', $1) -- a comment"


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


def answers(db, **options):
    sql = "SELECT body FROM messages WHERE author = 'agent' ORDER BY body"
    return [row["body"] for row in db.sql(sql, **options)]


def shown(tokens):
    """Returns the text of the greatest attempt in these rows, up to the first gap."""
    attempt = max((row["attempt"] for row in tokens), default=None)
    texts = {row["n"]: row["text"] for row in tokens if row["attempt"] == attempt}
    return "".join(texts[n] for n in takewhile(texts.__contains__, count()))


def group(root, ns, name="agent"):
    sql = "SELECT * FROM system.consumer_groups WHERE topic_id = $1 AND group_id = $2"
    return root.sql(sql, [f"{ns}.questions", name])[0]


def traceparent(span):
    ids = span.get_span_context()
    return f"00-{ids.trace_id:032x}-{ids.span_id:016x}-{ids.trace_flags:02x}"


@contextmanager
def running(worker):
    with ThreadPoolExecutor(1) as thread:
        run = thread.submit(worker.run)
        try:
            yield
        finally:
            worker.stop()
            run.result(WAIT)
