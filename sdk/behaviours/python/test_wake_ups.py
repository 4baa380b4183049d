"""Each test runs with both clients."""

import asyncio
import hmac
import json
import threading
import time
from base64 import b64encode
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from helpers import Awaited, dead_letters, one_attempt, proxy, within

from duetdb import AsyncClient, Client
from harness import ASK, REPLY, answers, group, until

KEY, OTHER_KEY = b"k" * 24, b"o" * 64
SECRET, OTHER_SECRET = (f"whsec_{b64encode(key).decode()}" for key in [KEY, OTHER_KEY])


@pytest.fixture(params=["threads", "asyncio"])
def wake(request, ns):
    """Passes a request to the wake handler of either client, and returns the status."""

    def call(handler, headers, body, method="POST", url=None, topic="questions", **options):
        def blocking(job):
            asyncio.run(handler(Awaited(job)))

        async def main():
            async with AsyncClient(url, namespace=ns) as db:
                handle = db.wake_handler(topic, "agent", handler, **options)
                return await handle(headers, body, method=method)

        options.setdefault("secret", SECRET)
        if request.param == "asyncio":
            return asyncio.run(main())
        with Client(url, namespace=ns) as db:
            handle = db.wake_handler(topic, "agent", blocking, **options)
            return handle(headers, body, method=method)

    return call


def signed(ns, keys=(KEY,), age=0, topic="questions", group="agent"):
    """Returns the headers and the body of a wake-up."""
    body = json.dumps({"type": "duet.wake", "data": {"topic": f"{ns}.{topic}", "group": group}})
    sent_at = str(int(time.time()) - age)
    digests = (hmac.digest(key, f"a.{sent_at}.{body}".encode(), "sha256") for key in keys)
    signatures = " ".join(f"v1,{b64encode(each).decode()}" for each in digests)
    return {"Webhook-Id": "a", "Webhook-Timestamp": sent_at, "Webhook-Signature": signatures}, body


async def reply(job):
    job.write(REPLY, [job.key])


def test_a_wake_up_runs_the_waiting_jobs(root, alice, ns, wake):
    statuses = []

    async def answer(job):
        if job.key == "c":
            await job.wait_for("approval")
        await reply(job)

    class Function(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            statuses.append(status := wake(answer, self.headers, body, concurrency=1))
            self.send_response_only(status)
            self.end_headers()

    alice.batch((ASK, [key]) for key in "abc")
    alter = f"ALTER CONSUMER GROUP 'agent' ON {ns}.questions"
    with ThreadingHTTPServer(("127.0.0.1", 0), Function) as server:
        server.daemon_threads = False
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        try:
            url = f"http://127.0.0.1:{server.server_port}"
            root.sql(f"{alter} WITH (wake_url = '{url}', wake_secret = '{SECRET}')")
            until(lambda: statuses and answers(alice) == ["a", "b"])
            assert alice.signal("questions", "c", "approval") == 1
            until(lambda: answers(alice) == ["a", "b", "c"])
        finally:
            root.sql(f"{alter} WITH (wake_url = NULL, wake_secret = NULL)")
            server.shutdown()
    assert set(statuses) == {200}
    assert wake(reply, *signed(ns, topic="missing"), topic="missing") == 500
    with proxy(lambda *_: None) as url:
        assert wake(reply, *signed(ns), url=url, max_seconds=0.5) == 500


def test_a_wake_up_needs_its_signature(alice, ns, wake):
    alice.sql(ASK, ["a"])
    (headers, body), requests = signed(ns), []
    with proxy(lambda path, *_: requests.append(path)) as url:
        for status, *request in [
            (401, {}, body),
            (401, headers, body + " "),
            *((401, headers | {name: "é²"}, body) for name in headers),
            (401, *signed(ns, [OTHER_KEY])),
            (401, *signed(ns, age=400)),
            (401, *signed(ns, age=-400)),
            (400, *signed(ns, group="other")),
            (400, *signed(ns, topic="dead")),
            (405, headers, body, "GET"),
            (413, headers, b" " * 100_000),
        ]:
            assert wake(reply, *request, url=url) == status
    wrong = {"secret": [None, "", [], "whsec_YQ=="], "max_seconds": [0, "1"], "grace_seconds": [23]}
    for name, values in wrong.items():
        for value in values:
            with pytest.raises((TypeError, ValueError), match=name):
                wake(reply, headers, body, **{name: value})
    assert (requests, answers(alice)) == ([], [])
    assert wake(reply, *signed(ns, [b"unknown", KEY]), secret=[OTHER_SECRET, SECRET]) == 200
    assert answers(alice) == ["a"]


def test_a_wake_up_returns_unfinished_jobs_between_steps(root, alice, ns, wake):
    one_attempt(root, ns)
    responded = threading.Event()

    async def answer(job):
        async def step(name, is_over):
            def run():
                until(is_over)
                job.write(REPLY, [f"{job.key} {name} {job.attempt}"])

            await job.step(
                name, run if isinstance(job, Awaited) else lambda: asyncio.to_thread(run)
            )

        if job.key == "late":
            await job.sleep(1.5)
            return await step("first", lambda: job.cancelled or responded.is_set())
        if job.key == "hangs":
            await step("first", lambda: job.cancelled)
        await step("first", job._steps.stopping.is_set if job.key == "slow" else lambda: True)
        await step("second", lambda: job.key == "slow" or job.cancelled or responded.is_set())

    alice.batch((ASK, [key]) for key in ["hangs", "slow", "cut", "late"])
    with within(7, "the response"):
        assert wake(answer, *signed(ns), max_seconds=6, grace_seconds=1.5) == 200
    responded.set()
    assert (answers(alice), group(root, ns)["in_flight"]) == (["cut first 1", "slow first 1"], 0)
    [(key, error)] = dead_letters(root).items()
    assert (key, "max_seconds" in error) == ("hangs", True)
    assert wake(answer, *signed(ns)) == 200
    steps = ["cut first", "cut second", "late first", "slow first", "slow second"]
    assert answers(alice) == [f"{each} 1" for each in steps]
