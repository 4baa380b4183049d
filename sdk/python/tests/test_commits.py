"""Tests with a fake node which commits share a request, and when that leaves."""

import asyncio
import json

import httpx
import pytest
from opentelemetry import trace

from duetdb._api import Api, new_key
from duetdb._credentials import Bearer
from duetdb._pool import Pool
from duetdb._sql import statement
from duetdb._transport import Transport
from harness import WAIT


class Exchange:
    """A request that has reached the node, and waits for its response."""

    def __init__(self, request):
        self.request = request
        body = json.loads(request.content)
        self.texts = [each["request"]["sql"] for each in body.get("commits", [{"request": body}])]
        self.span = trace.get_current_span()
        self.response = asyncio.Future()
        self.is_closed = asyncio.Event()
        self._chunks = asyncio.Queue()

    def respond(self, status=200):
        self.response.set_result(httpx.Response(status, json={}))

    def line(self, commit, response, status=200, **fields):
        if not self.response.done():
            self.response.set_result(httpx.Response(200, content=self._body()))
        line = {"commit": commit, "status": status, "response": response, **fields}
        for byte in json.dumps(line, ensure_ascii=False).encode() + b"\n":
            self._chunks.put_nowait(bytes([byte]))

    def end(self):
        self._chunks.put_nowait(b"")

    async def _body(self):
        try:
            while chunk := await self._chunks.get():
                yield chunk
        finally:
            self.is_closed.set()


class Node:
    def __init__(self, retry_for):
        self._exchanges = asyncio.Queue()
        self.next = self._exchanges.get
        self.transport = Transport(["http://one", "http://two"], "a token", 30, retry_for, None)
        self.transport.credentials.current = Bearer("a token", ("", ""))
        http = httpx.AsyncClient(transport=httpx.MockTransport(self._handle))
        self.transport._connections.pool = Pool(lambda: http)
        self.transport._connections.nodes._http = http

    def commit(self, text, **options):
        api = Api(self.transport, None, "strings")
        request = api.request(statement(text), new_key(), may_share=True, **options)
        return asyncio.create_task(self.transport.json(request))

    async def _handle(self, request):
        if request.url.path.endswith("healthcheck"):
            return httpx.Response(200)
        self._exchanges.put_nowait(exchange := Exchange(request))
        return await exchange.response


def run(test, retry_for=0):
    async def main():
        async with asyncio.timeout(WAIT):
            await test(Node(retry_for))

    asyncio.run(main())


def test_commits_wait_for_the_latest_request_unless_they_are_large(monkeypatch, provider):
    monkeypatch.setattr("duetdb._commits._HOLD_SECONDS", 10 * WAIT)

    async def test(node):
        node.commit("lone")
        lone = await node.next()
        assert lone.request.url.path == "/v1/api/sql"
        with trace.get_tracer("app").start_as_current_span("job"):
            _, cancelled, _ = map(node.commit, ["a", "cancelled", "x" * 2**16])
            assert (await node.next()).texts == ["x" * 2**16]
            cancelled.cancel()
            second = node.commit("b")
        lone.respond()
        shared = await node.next()
        assert (shared.texts, shared.span) == (["a", "b"], trace.INVALID_SPAN)
        assert "traceparent" not in shared.request.headers
        node.commit("c")
        shared.line(1, {"text": "\u2028"})
        assert await second == {"text": "\u2028"}
        node.commit("d")
        shared.line(0, {})
        shared.end()
        assert (await node.next()).texts == ["c", "d"]

    with trace.get_tracer("app").start_as_current_span("worker"):
        run(test)


def test_an_unfinished_request_holds_no_commit_back():
    async def test(node):
        for texts in [["a"], ["b", "c"], ["d", "e"], ["f"]]:
            for text in texts:
                node.commit(text)
            exchange = await node.next()
            assert exchange.texts == texts
            if "d" in texts:
                exchange.line(0, {})

    run(test)


@pytest.mark.parametrize(("length", "counts"), [(1, [256, 44]), (65_000, [16, 16, 2])])
def test_requests_keep_the_limits_of_the_node(length, counts):
    async def test(node):
        for _ in range(sum(counts)):
            node.commit("x" * length)
        for count in counts:
            shared = await node.next()
            assert len(shared.texts) == count
            assert len(shared.request.content) <= 2**20

    run(test)


def test_commits_with_different_tokens_share_no_request():
    async def test(node):
        bearers = [Bearer(name, ("duet", name)) for name in ["ann", "bob"]]
        for bearer in bearers * 2:
            node.commit(f"Bearer {bearer.text}", bearer=bearer)
        for shared in [await node.next() for _ in bearers]:
            assert shared.texts == [shared.request.headers["Authorization"]] * 2

    run(test)


def test_a_request_lasts_while_any_commit_needs_it():
    async def test(node):
        cancelled, kept = map(node.commit, "ab")
        shared = await node.next()
        cancelled.cancel()
        await asyncio.wait([cancelled])
        shared.line(1, {})
        assert await kept == {}
        await shared.is_closed.wait()

        commits = list(map(node.commit, "cd"))
        shared = await node.next()
        for commit in commits:
            commit.cancel()
        await asyncio.wait([shared.response])

    run(test)


def test_only_a_commit_without_a_line_is_in_doubt():
    async def test(node):
        commits = list(map(node.commit, "ab"))
        shared = await node.next()
        error = {"code": "NO_LEADER", "message": "no", "retryable": True, "maybe_applied": False}
        shared.line(0, {"error": error}, 503, retry_after=2)
        shared.line("malformed", {})
        refused, lost = await asyncio.gather(*commits, return_exceptions=True)
        assert (refused.code, refused.maybe_applied, refused.retry_after) == ("NO_LEADER", False, 2)
        assert (lost.code, lost.maybe_applied) == ("NO_RESPONSE", True)

        commits = list(map(node.commit, "cd"))
        (await node.next()).respond(502)
        errors = await asyncio.gather(*commits, return_exceptions=True)
        assert [error.maybe_applied for error in errors] == [True, True]

    run(test)


@pytest.mark.parametrize(("status", "later"), [(401, 2), (403, 1), (404, 1), (405, 1), (413, 2)])
def test_the_commits_of_a_refused_request_go_singly(status, later):
    async def test(node):
        commits = list(map(node.commit, "ab"))
        (await node.next()).respond(status)
        for _ in commits:
            (await node.next()).respond()
        assert await asyncio.gather(*commits) == [{}, {}]
        commits = list(map(node.commit, "cd"))
        assert len((await node.next()).texts) == later

    run(test)


def test_a_commit_leaves_a_node_that_hangs_between_two_lines():
    async def test(node):
        first, _ = map(node.commit, "ab")
        shared = await node.next()
        shared.line(0, {})
        await first
        node.transport._connections.nodes.preferred.interrupt()
        single = (await node.next()).request
        key = json.loads(shared.request.content)["commits"][1]["idempotency_key"]
        assert (single.url, single.headers["Idempotency-Key"]) == ("http://two/v1/api/sql", key)

    run(test, retry_for=WAIT)
