"""Tests which requests carry a trace, and that a missing or broken OpenTelemetry does no harm."""

import asyncio
import os
import sys
from subprocess import STDOUT, check_output

import pytest
from opentelemetry import trace
from opentelemetry.sdk.trace import SpanProcessor

from duetdb import AsyncClient, Upload
from duetdb._pool import Pool
from harness import ASK, REPLY, ROOT, WAIT, answers, traceparent, until


@pytest.fixture
def sent(monkeypatch):
    """The path, the body and the `traceparent` of each request.

    The span that is active during a request must be the same, because instrumentations of httpx
    replace the header with a child of that span.
    """
    requests, send = [], Pool.send

    async def record(pool, request, read):
        header, active = request.headers.get("traceparent"), trace.get_current_span()
        if not request.url.path.endswith("/login"):
            assert header == (traceparent(active) if active.get_span_context().is_valid else None)
        requests.append((request.url.path, request.read().decode(), header))
        return await send(pool, request, read)

    monkeypatch.setattr(Pool, "send", record)
    return requests


def span(name):
    return trace.get_tracer("app").start_as_current_span(name)


def headers(sent, text):
    return {header for path, body, header in sent if text in path or text in body}


def test_each_write_carries_the_span_of_its_caller(alice, root, ns, spans):
    async def ask(db, name):
        with span(name):
            await db.sql(ASK, [name])

    async def ask_at_once():
        async with AsyncClient(namespace=ns) as db:
            await asyncio.gather(ask(db, "first"), ask(db, "second"))

    asyncio.run(ask_at_once())
    with span("batch"):
        alice.batch([(ASK, ["batch"])])
    with span("upload"):
        sql = """INSERT INTO messages (chat_id, author, body, attachment)
                 VALUES ('upload', 'user', '', FILE('f'))"""
        alice.sql(sql, files={"f": Upload(b"text")})
    with span("outer"), alice.transaction() as transaction:
        transaction.sql(ASK, ["outer"])
        with span("inner"):
            transaction.sql(ASK, ["inner"])
    alice.sql(ASK, ["none"])

    carried = {}
    worker = root.worker("questions", "agent", lambda j: carried.update({j.key: j.traceparent}))
    worker.run_until_idle()
    names = ["first", "second", "batch", "upload", "outer", "inner"]
    assert carried == {name: traceparent(*spans(name)) for name in names} | {"none": None}


def test_no_span_reaches_another_job_or_the_requests_of_the_worker(alice, root, ns, spans, sent):
    root.sql("""CREATE USER TABLE kept (
        question TEXT, attempt TEXT, n INT, text TEXT, PRIMARY KEY (question, attempt, n))""")
    alice.batch([(ASK, ["job-a"]), (ASK, ["job-b"])])
    background = ["/consume", "/extend", "/append", "SHOW CANCELLED"]
    own = {}

    def answer(job):
        own[job.key] = traceparent(trace.get_current_span())
        job.stream(["in memory"], "tokens")
        job.stream([f"token of {job.key}"], "kept")
        until(lambda: all(headers(sent, each) for each in background))
        job.write(REPLY, [f"answer to {job.key}"])

    with span("main"):
        root.worker("questions", "agent", answer, concurrency=1, lease_seconds=3).run_until_idle()

    assert [job.parent for job in spans(f"process {ns}.questions")] == [None, None]
    assert [headers(sent, each) for each in background] == [{None}] * len(background)
    for key in ["job-a", "job-b"]:
        assert headers(sent, f"answer to {key}") == {own[key]}
        assert headers(sent, f"token of {key}") - {None} == {own[key]}


@pytest.mark.parametrize("method", ["on_start", "on_end"])
def test_a_failing_tracer_fails_no_job(alice, root, provider, method):
    calls = []

    def fail(*_, **__):
        calls.append(method)
        raise RuntimeError("the tracer is broken")

    def answer(job):
        job.write(REPLY, [job.step("attempt", lambda: str(job.attempt))])

    provider.add_span_processor(type("Broken", (SpanProcessor,), {method: fail})())
    alice.sql(ASK, ["a"])
    root.worker("questions", "agent", answer).run_until_idle()
    assert calls
    assert answers(alice) == ["1"]


@pytest.mark.parametrize(
    "before",
    ["sys.modules['opentelemetry'] = None", "import opentelemetry.trace"],
    ids=["not installed", "no provider"],
)
def test_a_job_runs_without_opentelemetry(alice, ns, provider, before):
    with span("ask") as app:
        alice.sql(ASK, ["a"])
    program = f"""import sys; {before}
from duetdb import Client
with Client(namespace={ns!r}) as db:
    answer = lambda job: job.write({REPLY!r}, [job.step("read", lambda: job.traceparent)])
    db.worker("questions", "agent", answer).run_until_idle()"""
    command = [sys.executable, "-W", "error", "-c", program]
    environment = os.environ | {"PYTHONPATH": str(ROOT / "sdk/python/src")}
    assert check_output(command, env=environment, stderr=STDOUT, timeout=WAIT) == b""
    assert answers(alice) == [traceparent(app)]
