"""A program for the Python SDK of f516a101. It must keep working, so never change it."""

import asyncio
import os
from pathlib import Path

import httpx
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from duetdb import (
    AsyncClient,
    AsyncJob,
    Cancelled,
    Client,
    Error,
    Job,
    PermissionDenied,
    Signal,
    Upload,
    WaitTimeout,
)

URLS = os.environ["DUET_URL"].split(",")
PASSWORD = "correct horse 9"
SCHEMA = Path(__file__).with_name("schema.sql")
ASK = "INSERT INTO messages (id, chat_id, author, body) VALUES ($1, $1, 'user', $1)"
SAY = "INSERT INTO messages (id, chat_id, author, body) VALUES ($1, 'a', 'agent', $2)"
SAID = "SELECT body FROM messages WHERE id = $1"
HISTORY = """SELECT outcome, error FROM system.deliveries
             WHERE topic_id = $1 AND key = $2 ORDER BY delivery_id"""


def raised(kind, call):
    try:
        call()
    except kind as error:
        return error
    raise AssertionError(f"expected {kind.__name__}")


def assert_outcomes(db: Client, key: str, expected: list[str], topic="desk.questions") -> None:
    attempts = db.sql(HISTORY, [topic, key])
    assert [attempt["outcome"] for attempt in attempts] == expected, attempts


def steps_and_signals(service: Client, alice: Client) -> None:
    calls = []

    def book(job: Job) -> None:
        def propose():
            calls.append(job.attempt)
            job.write(SAY, ["proposal", "Ulm?"])
            return ("Ulm", 2)

        assert job.step("propose", propose) == ["Ulm", 2]
        assert job.query(SAID, ["proposal"]) == [{"body": "Ulm?"}]
        assert [job.step("count", lambda n=n: n) for n in range(2)] == [0, 1]
        job.sleep(0)
        raised(WaitTimeout, lambda: job.wait_for("never", timeout=0))
        approval: Signal = job.wait_for_signal("approval", timeout=3600)
        seat = job.wait_for("seat")
        job.write(SAY, ["booking", f"{approval.sender} {approval.value['ok']} {seat}"])

    alice.sql(ASK, ["trip"])
    service.worker("questions", "agent", book, timeout_seconds=60).run_until_idle()
    assert alice.sql(SAID, ["booking"]) == []
    assert service.signal("questions", "trip", "seat", 7) == 0
    assert service.signal("questions", "trip", "seat", 7, user="alice") == 1
    assert alice.signal("questions", "trip", "approval", {"ok": True}) == 1
    service.worker("questions", "agent", book).run_until_idle(signals=False)
    assert_outcomes(service, "trip", ["waiting", "done"])
    assert (calls, alice.sql(SAID, ["booking"])) == ([1], [{"body": "alice True 7"}])

    alice.sql(ASK, ["nap"])
    service.worker("questions", "agent", lambda job: job.sleep(3600)).run_until_idle()
    assert [service.cancel("questions", "nap", user="alice") for _ in range(2)] == [1, 0]
    assert_outcomes(service, "nap", ["waiting", "cancelled"])


def shared_rows(service: Client, alice: Client, bob: Client) -> None:
    def answer(job: Job) -> None:
        assert (job.user, job.writer) == (None, "alice")
        assert job.query("SELECT id FROM posts", as_user=job.writer) == [{"id": "post"}]
        columns = {"room": job.row["room"]}
        text = job.stream(["in ", "memory"], "tokens", columns=columns, as_user=job.writer)
        insert = """INSERT INTO messages (id, chat_id, author, body, attachment)
                    VALUES ('copy', 'a', 'agent', $1, FILE('f'))"""
        job.write(insert, [text], as_user="bob", files={"f": Upload(b"a report", name="a.txt")})

    post = "INSERT INTO posts VALUES ($1, $2)"
    raised(PermissionDenied, lambda: alice.sql(post, ["forged", "board"]))
    alice.sql(post, ["post", "alice"])
    error = raised(Error, lambda: alice.sql(post, ["another", "alice"]))
    assert error.code == "RATE_LIMIT_EXCEEDED"
    assert error.retry_after > 0
    service.worker("posted", "agent", answer).run_until_idle()
    assert_outcomes(service, "post", ["done"], "desk.posted")

    for rows in alice.live("tokens", where={"room": "alice"}):
        if "".join(row["text"] for row in sorted(rows, key=lambda row: row["n"])) == "in memory":
            break
    [row] = bob.sql("SELECT body, attachment FROM messages")
    assert row["body"] == "in memory"
    for url in [
        bob.file_url("messages", row["attachment"]),
        service.file_url("messages", row["attachment"], as_user="bob"),
    ]:
        assert httpx.get(url, timeout=60).content == b"a report"


def clients() -> None:
    def login(user: str) -> str:
        body = {"user": user, "password": PASSWORD}
        response = httpx.post(f"{URLS[0]}/v1/api/auth/login", json=body, timeout=60)
        return response.json()["access_token"]

    user = "alice"
    with Client(URLS, token=lambda: login(user), vectors="numbers") as db:
        query = "SELECT current_user AS name, $1::vector AS vector"
        assert db.sql(query, [[1, 2.5]]) == [{"name": "alice", "vector": [1, 2.5]}]
        user = "bob"
        db.forget_token()
        assert db.sql("SELECT current_user AS name") == [{"name": "bob"}]


async def with_asyncio() -> None:
    async with (
        AsyncClient(user="worker", password=PASSWORD, namespace="desk") as service,
        AsyncClient(user="alice", password=PASSWORD, namespace="desk") as alice,
    ):

        async def plan() -> str:
            return "so"

        async def tokens(*first: str):
            for token in first:
                yield token
            assert await alice.cancel("questions", "stop") == 1
            await asyncio.Event().wait()

        async def answer(job: AsyncJob) -> None:
            first = await job.step("plan", plan)
            await job.sleep(0)
            second = await job.wait_for("word")
            third = await job.wait_for_signal("word", 3600)
            text = await job.stream(tokens(first, second, third.value), "tokens")
            try:
                await job.step("late", plan)
            except Cancelled:
                job.write(SAY, ["stopped", f"{text}: {job.cancelled}"])

        await alice.sql(ASK, ["stop"])
        for word in [" ", "far"]:
            assert await alice.signal("questions", "stop", "word", word) == 1
        await service.worker("questions", "agent", answer).run_until_idle()
        attempts = await service.sql(HISTORY, ["desk.questions", "stop"])
        assert await alice.sql(SAID, ["stopped"]) == [{"body": "so far: True"}], attempts


def traces(service: Client, alice: Client) -> None:
    exporter, provider = InMemorySpanExporter(), TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    trace.set_tracer_provider(provider)
    with trace.get_tracer("program").start_as_current_span("ask") as asking:
        alice.sql(ASK, ["traced"])
    trace_id = asking.get_span_context().trace_id

    def answer(job: Job) -> None:
        assert job.traceparent.startswith(f"00-{trace_id:032x}-")
        job.step("plan", lambda: None)

    service.worker("questions", "agent", answer).run_until_idle()
    assert_outcomes(service, "traced", ["done"])
    spans = [span for span in exporter.get_finished_spans() if span.context.trace_id == trace_id]
    assert {"ask", "process desk.questions", "step plan"} <= {span.name for span in spans}


def main() -> None:
    with Client() as db:
        db.sql(SCHEMA.read_text())
    with (
        Client(user="worker", password=PASSWORD, namespace="desk") as service,
        Client(user="alice", password=PASSWORD, namespace="desk") as alice,
        Client(user="bob", password=PASSWORD, namespace="desk") as bob,
    ):
        steps_and_signals(service, alice)
        shared_rows(service, alice, bob)
        clients()
        asyncio.run(with_asyncio())
        traces(service, alice)


main()
