"""Conditions that pass, and must neither end a worker nor cost a job an attempt."""

import asyncio
import json
import socket
import time
from contextlib import aclosing

import pytest
from helpers import Response, dead_letters, one_attempt, proxy
from test_wake_ups import SECRET, signed

import duetdb
from duetdb import AsyncClient, Client
from harness import ASK, REPLY, URLS, WAIT, answers, group, until

FOREIGN = [
    Response(404, "text/plain", [b"404 page not found"]),
    Response(403, "text/html", [b"<h1>Forbidden</h1>"]),
    Response(401, "application/json", [b'{"error": "unauthorized"}']),
    Response(200, "text/html", [b"<h1>Back soon</h1>"]),
    Response(200, "application/json", [b'{"messages": ["Back soon"], "results": []}']),
    Response(302, "text/html", []),
]


def test_a_foreign_response_is_an_outage(root, alice, ns, caplog, monkeypatch):
    monkeypatch.setattr("duetdb._transport.backoff", lambda _: 0)
    for module in ["worker", "live", "cancels"]:
        monkeypatch.setattr(f"duetdb._{module}.backoff", lambda _: 0)
    monkeypatch.setattr("duetdb._cancels._PAUSE_SECONDS", 0)
    # The foreign responses that the requests with these words still get.
    due, claims, abandoned = {}, set(), set()

    def node(path, body, forward):
        words = next((it for it in due if it in path + body.decode() and due[it]), None)
        if words == "/consume":
            claims.add(json.loads(body)["claim_id"])
        elif path.endswith("/consume"):
            abandoned.update(json.loads(body)["abandoned_claims"])
        return due[words].pop() if words else forward()

    async def answer(job):
        await asyncio.to_thread(alice.cancel, "questions", "a")
        await asyncio.to_thread(until, lambda: job.cancelled)
        job.write(REPLY, [f"attempt {job.attempt}"])

    async def main(url):
        async with AsyncClient(url, token="any", namespace=ns) as db:
            due["/consume"] = FOREIGN[:1] * 2
            for _ in range(2):
                with pytest.raises(duetdb.Error, match="404"):
                    await db.worker("questions", "agent", answer).run_until_idle()
        claims.clear()
        async with AsyncClient(url, namespace=ns) as db, asyncio.timeout(WAIT):
            due["SELECT 1"] = FOREIGN[:1]
            with pytest.raises(duetdb.Error, match="404"):
                await db.sql("SELECT 1")
            with pytest.raises(duetdb.NotFound):
                await db.worker("missing", "agent", answer).run_until_idle()
            assert caplog.messages == []

            db.forget_token()
            due.update((it, FOREIGN[:]) for it in ["/login", "/consume", "SHOW CANCELLED"])
            await db.worker("questions", "agent", answer, lease_seconds=600).run_until_idle()
            assert any("not from a node" in each for each in caplog.messages)

            due.update((it, FOREIGN[:]) for it in ["/stream", "LIMIT 0"])
            async with aclosing(db.follow("tokens")) as changes:
                assert (await anext(changes)).kind == "ready"
            assert sum("/stream responded with HTTP" in each for each in caplog.messages) == 1

        async with AsyncClient([url, *URLS], namespace=ns) as db, asyncio.timeout(WAIT):
            due["/stream"] = FOREIGN[:1] * 2
            async with aclosing(db.follow("tokens")) as changes:
                assert (await anext(changes)).kind == "ready"
            # It has gone on to another node.
            assert len(due.pop("/stream")) == 1

    alice.sql(ASK, ["a"])
    with proxy(node) as url:
        asyncio.run(main(url))
    assert (answers(alice), any(due.values())) == (["attempt 1"], False)
    assert len(claims & abandoned) == len(FOREIGN)


def test_a_full_family_costs_no_attempt(root, alice, ns, monkeypatch, work):
    ages = {"old": 100, "older": 1000, "last": 3550, "expired": 3600}
    is_full, delays, runs, markers = True, {}, [], []

    def node(path, body, forward):
        # Each commit then has a request of its own.
        if path.endswith("/commits"):
            return Response(404, "text/plain", [])
        if path.endswith("/nack") and (nack := json.loads(body)).get("count_attempt") is False:
            delays[runs[-1][0]] = nack["delay_ms"] / 1000
        if b'"spawn:limit"' in body:
            markers.append((runs[-1][0], json.loads(body)["statements"][-1]["params"][-1]))
        reason = "SIZE_LIMIT"
        if b'"SPAWN ' in body and is_full:
            reason = reason if runs[-1][0] == "other" else "UNFINISHED_DESCENDANTS"
        elif not (b'"spawn:limit"' in body and runs[-1][0] == "no room"):
            return forward()
        error = {"code": "VALUE_TOO_LARGE", "reason": reason, "message": "too many"}
        error |= {"retryable": False, "maybe_applied": False}
        refusal = json.dumps({"status": "error", "results": [], "error": error})
        return Response(413, "application/json", [refusal.encode()])

    async def answer(job):
        if job.parent:
            return job.write(REPLY, [job.parent.name])
        runs.append((job.key, job.attempt))
        if job.key in ages and job.key not in delays:
            await job.step("spawn:limit", lambda: int(time.time()) - ages[job.key])
            delays[job.key] = None
            raise duetdb.RetryLater(0)
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(job.spawn("page", "questions", "agent", None))
        except ExceptionGroup as errors:
            if job.key == "rejects":
                raise duetdb.Reject from errors
            raise

    one_attempt(root, ns)
    hopeless = ["expired", "no room", "other", "rejects"]
    alice.batch((ASK, [key]) for key in ["old", "older", "last", *hopeless])
    with proxy(node) as url, monkeypatch.context() as patch:
        patch.setenv("DUET_URL", url)
        until(lambda: work(answer, concurrency=1) or len(runs) >= 11)
        alice.sql(ASK, ["new"])
        work(answer, concurrency=1)
        assert 1 <= delays["new"] < WAIT / 4
        is_full = False
        until(lambda: work(answer, concurrency=1) or "page" in answers(alice))
    assert 25 <= delays["old"] < 25 + WAIT / 4
    assert (delays["older"], 0 < delays["last"] <= 50) == (60, True)
    assert sorted(key for key, _ in markers) == sorted([*ages, "no room", "new"])
    assert abs(int(dict(markers)["new"]) - time.time()) < WAIT
    assert {attempt for _, attempt in runs} == {1}
    assert sorted(dead_letters(root)) == hopeless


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
