"""What the tests of the behaviours share."""

import asyncio
import json
import threading
import time
from collections.abc import Iterable
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import httpx

from duetdb import AsyncClient
from harness import PASSWORD, URLS, WAIT, fault


@dataclass
class Response:
    status: int
    kind: str
    lines: Iterable[bytes]

    def json(self):
        return json.loads(b"".join(self.lines))


@contextmanager
def proxy(intercept, prefix=""):
    """Yields the URL of a proxy, which returns `intercept(path, body, forward)`.

    `forward()` returns the Response of a node. None closes the connection instead. The URL
    has the path `prefix`, which the proxy requires and removes.
    """

    class Proxy(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"] or 0))
            if not self.path.startswith(prefix):
                return self.send_error(404)
            self.path = self.path.removeprefix(prefix)
            node = HTTPConnection(URLS[0].removeprefix("http://"), timeout=WAIT)

            def forward():
                node.request(self.command, self.path, body, dict(self.headers))
                response = node.getresponse()
                return Response(response.status, response.headers["Content-Type"], response)

            with closing(node), suppress(OSError):
                if response := intercept(self.path, body, forward):
                    self.send_response(response.status)
                    self.send_header("Content-Type", response.kind)
                    self.end_headers()
                    for line in response.lines:
                        self.wfile.write(line)

        do_GET = do_POST

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Proxy) as server:
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}{prefix}"
        finally:
            server.shutdown()


@contextmanager
def paused(node):
    fault(f"pause {node}")
    try:
        yield
    finally:
        fault(f"resume {node}")


@contextmanager
def within(seconds, what):
    began = time.monotonic()
    yield
    took = time.monotonic() - began
    print(f"{what}: {took:.1f} s")
    assert took < seconds


def follower():
    return (fault("leader") + 1) % len(URLS)


def log_in(user, password=PASSWORD):
    login = {"user": user, "password": password}
    response = httpx.post(f"{URLS[0]}/v1/api/auth/login", json=login, timeout=WAIT)
    return response.json()["access_token"]


class Awaited:
    """Lets an async handler use the job of the threaded client."""

    def __init__(self, job):
        self.job = job

    def __getattr__(self, name):
        async def call(*arguments, **options):
            return member(*arguments, **options)

        member = getattr(self.job, name)
        return call if callable(member) and name not in ("write", "note") else member


def work_async(ns, handler, **options):
    """Runs a worker of AsyncClient until it is idle."""

    async def main():
        async with AsyncClient(namespace=ns) as db, asyncio.timeout(WAIT):
            await db.worker("questions", "agent", handler, **options).run_until_idle()

    asyncio.run(main())


def one_attempt(root, ns):
    """Lets the first failure of a question make it a dead letter."""
    root.sql(f"ALTER CONSUMER GROUP 'agent' ON {ns}.questions WITH (max_deliveries = 1)")


def dead_letters(root):
    """Returns the errors of the new dead letters by their keys."""
    errors = {}
    worker = root.worker(
        "dead", "g", lambda job: errors.update({job.key: job.dead_letter["error"]})
    )
    worker.run_until_idle()
    return errors


def with_topic(root, ns, columns, payload="full"):
    """Creates the table `t`, whose new rows are the messages of the topic `rows`."""
    root.sql(f"""CREATE TABLE t ({columns}); CREATE TOPIC {ns}.rows;
                 ALTER TOPIC {ns}.rows ADD SOURCE t ON INSERT WITH (payload = '{payload}')""")


def job_rows(db, group="g"):
    """Returns the rows of the new messages of the topic `rows`."""
    rows = []
    db.worker("rows", group, lambda job: rows.append(job.row), concurrency=1).run_until_idle()
    return rows
