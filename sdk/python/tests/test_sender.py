"""Tests the worker's sender with responses that a healthy cluster does not give."""

import asyncio
import json

import httpx
import pytest

import duetdb
from duetdb._api import Api
from duetdb._job import AsyncJob, Message
from duetdb._lease import Lease
from duetdb._pool import Pool
from duetdb._sender import Sender
from duetdb._transport import Transport
from harness import WAIT


class Node:
    """A fake node. `respond(writes)` returns the fields of its response, or a whole response."""

    def __init__(self, respond):
        self.respond = respond
        #: The writes of each request, and the `n` and `text` of each INSERT.
        self.appends, self.inserts = [], []
        self.sizes = []
        self.has_request = asyncio.Event()
        transport = Transport(["http://node"], "a token", 30, 0, None)
        http = httpx.AsyncClient(transport=httpx.MockTransport(self._handle))
        transport._connections.pool = Pool(lambda: http)
        self._api, self._sender = Api(transport, None, "strings"), Sender(transport)

    def job(self, question="q"):
        delivery = {"lease_id": f"of {question}", "messages": [{"topic_id": "a.questions"}]}
        message = Message({"id": question}, None, None, "insert", None, 1, None, None)
        return AsyncJob(message, Lease(self._api, "g", 15, delivery), self._sender)

    def rows(self):
        """Returns the `n` and `text` of the rows of each request."""
        return [[tuple(row[2:]) for w in writes for row in w["rows"]] for writes in self.appends]

    async def one_by_one(self, *pieces):
        for piece in pieces:
            self.has_request.clear()
            yield piece
            await self.has_request.wait()

    def _handle(self, request):
        body = json.loads(request.content or "{}")
        if "statements" in body:
            self.inserts.append(tuple(body["statements"][1]["params"][2:]))
        elif "writes" not in body:
            return httpx.Response(200, json={"user": {"id": "worker"}})
        self.has_request.set()
        if "writes" not in body:
            return httpx.Response(200, json={})
        self.appends.append(body["writes"])
        self.sizes.append(len(request.content))
        response = self.respond(body["writes"])
        if isinstance(response, httpx.Response):
            return response
        return httpx.Response(200, json={"epoch": "1", "failed": [], "durable": []} | response)


def run(test, respond):
    async def main():
        async with asyncio.timeout(WAIT):
            await test(Node(respond))

    asyncio.run(main())


def script(*responses):
    """Returns these responses, and then the last one for ever."""
    rest = list(responses)
    return lambda _: rest.pop(0) if len(rest) > 1 else rest[0]


def failure(code, *, retryable=False):
    error = {"code": code, "message": "no", "retryable": retryable, "maybe_applied": False}
    return {"failed": [{"write": 0, "error": error, "status": 409}]}


async def at_once(*pieces):
    for piece in pieces:
        yield piece


@pytest.mark.parametrize("refusal", [{"durable": [0]}, httpx.Response(404)])
def test_an_answer_falls_back_to_inserts(refusal):
    async def test(node):
        assert await node.job().stream(node.one_by_one("a", "b", "c"), "a.t") == "abc"
        assert node.rows() == [[(0, "a")]]
        assert [n for n, _ in node.inserts] == list(range(len(node.inserts)))
        assert "".join(text for _, text in node.inserts) == "abc"

    run(test, script(refusal))


def test_all_streams_of_a_job_share_their_numbers_in_an_ordinary_table():
    async def test(node):
        job = node.job()
        await job.stream(at_once("a"), "a.t", question="first")
        await job.stream(at_once("b"), "a.t", question="second")
        assert node.inserts == [(0, "a"), (1, "b")]

    run(test, lambda _: {"durable": [0]})


@pytest.mark.parametrize("refusal", [failure("NO_LEADER", retryable=True), httpx.Response(503)])
def test_a_transient_failure_is_repeated_with_the_same_rows(refusal):
    async def test(node):
        assert await node.job().stream(at_once("a", "b"), "a.t") == "ab"
        assert (node.rows(), node.inserts) == ([[(0, "ab")]] * 3, [])

    run(test, script(refusal, refusal, {}))


def test_another_attempt_begins_after_a_refused_row():
    async def test(node):
        job = node.job()
        await job.stream(at_once("a"), "a.t")
        with pytest.raises(duetdb.ConstraintViolation):
            await job.stream(at_once("refused"), "a.t")
        assert await job.stream(at_once("b"), "a.t") == "b"
        await job.stream(at_once("c"), "a.t", question="another")
        assert node.rows() == [[(0, "a")], [(1, "refused")], [(0, "ab")], [(0, "c")]]
        assert [writes[0]["rows"][0][1] for writes in node.appends[2:]] == ["of q.000001", "of q"]

    run(test, script({}, failure("CHECK_VIOLATION"), {}))


def test_a_new_epoch_repeats_the_rows_of_running_handlers():
    async def test(node):
        ended, job = node.job("ended"), node.job()
        await ended.stream(at_once("x"), "a.t")
        ended._lease.end_handler("it has returned")
        await job.stream(at_once("a"), "a.t")
        await job.stream(node.one_by_one("b", "c"), "a.t")
        assert node.rows()[2:] == [[(1, "b")], [(0, "a"), (2, "c")]]

    run(test, script({}, {}, {"epoch": "2"}))


def test_no_row_is_repeated_while_the_nodes_have_links():
    async def test(node):
        await node.job().stream(node.one_by_one("a", "b", "c"), "a.t")
        assert node.rows() == [[(0, "a")], [(1, "b")], [(2, "c")]]

    run(test, script({}, {"epoch": "2", "linked": ["1"]}, {"linked": ["2"]}))


def test_a_long_answer_ends_although_each_request_reaches_another_node():
    epochs = iter(range(100))

    async def test(node):
        text = "é" * 500_000
        assert await node.job().stream(at_once(text), "a.t") == text

    run(test, lambda _: {"epoch": str(next(epochs))})


def test_requests_stay_within_the_limits():
    async def test(node):
        texts = ["\x01" * 250_000] * 3 + ["a"] * 1200
        jobs = [node.job(str(at)).stream(at_once(text), "a.t") for at, text in enumerate(texts)]
        assert await asyncio.gather(*jobs) == texts
        assert max(map(len, node.appends)) < 500
        assert max(node.sizes) < 2**20
        assert sum(len(text) for rows in node.rows() for _, text in rows) == sum(map(len, texts))

    run(test, script({}))
