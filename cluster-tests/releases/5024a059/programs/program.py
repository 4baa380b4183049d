"""A program for the Python SDK of 5024a059. It must keep working, so never change it."""

import asyncio
import os
import ssl
import threading
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from pathlib import Path
from uuid import UUID

import httpx

from duetdb import (
    AsyncClient,
    AsyncJob,
    AsyncTransaction,
    AsyncWorker,
    AuthenticationError,
    Change,
    Client,
    ConstraintViolation,
    Error,
    File,
    Job,
    Json,
    LeaseLost,
    NotFound,
    PermissionDenied,
    Reject,
    Result,
    RetryLater,
    Row,
    Transaction,
    Unavailable,
    UniqueViolation,
    Upload,
    Worker,
    WriteConflict,
)

URLS = os.environ["DUET_URL"].split(",")
PASSWORD = "correct horse 9"
SCHEMA = Path(__file__).with_name("schema.sql")
ASK = "INSERT INTO messages (id, chat_id, author, body) VALUES ($1, $2, 'user', $1)"
REPLY = "INSERT INTO messages (chat_id, author, reply_to, body) VALUES ($1, 'agent', $2, $3)"


def raised(kind, call):
    try:
        call()
    except kind as error:
        return error
    raise AssertionError(f"expected {kind.__name__}")


def values(db: Client) -> None:
    cells = {
        "BOOLEAN": True,
        "BIGINT": 2**62 + 1,
        "DOUBLE PRECISION": 0.1,
        "NUMERIC": Decimal("12345678901234567890.50"),
        "TEXT": "Grüße",
        "BYTEA": b"\x00\xff",
        "DATE": date(2024, 2, 29),
        "TIME": time(23, 59, 1),
        "TIMESTAMP": datetime(2026, 4, 18, 12, 0, 0, 123456),
        "TIMESTAMPTZ": datetime(2026, 4, 18, 12, tzinfo=UTC),
        "UUID": UUID(int=7),
        "JSONB": {"a": [1, None]},
        "INT[]": [1, None, 3],
        "INT": None,
    }
    names = [f"c{n}" for n in range(len(cells))]
    columns = ", ".join(f"{name} {kind}" for name, kind in zip(names, cells, strict=True))
    db.sql(f"CREATE TABLE cells ({columns})")
    places = ", ".join(f"${n + 1}" for n in range(len(cells)))
    result: Result = db.sql(f"INSERT INTO cells VALUES ({places}) RETURNING *", [*cells.values()])
    assert (result.columns, result.row_count) == (names, 1)
    assert [*result[0].values()] == [*cells.values()], result
    query = "SELECT $1::jsonb AS list, $2 AS wait"
    [row] = db.sql(query, [Json([1, "a"]), timedelta(hours=1)], timeout=20)
    assert row == {"list": [1, "a"], "wait": "01:00:00"}, row


def transactions(db: Client) -> None:
    insert = "INSERT INTO accounts (id, name) VALUES ($1, $2)"
    for _ in range(2):
        assert db.sql(insert, [1, "ann"], idempotency_key="first").row_count == 1
    statements = [(insert, [2, "bo"]), ("UPDATE accounts SET cents = 100", [])]
    assert [each.row_count for each in db.batch(statements, idempotency_key="batch")] == [1, 2]
    with db.transaction() as tx:
        assert isinstance(tx, Transaction)
        tx.sql("UPDATE accounts SET cents = cents - $1 WHERE id = 1", [30])
        tx.sql("UPDATE accounts SET cents = cents + $1 WHERE id = 2", [30])

    def conflict() -> None:
        with db.transaction() as tx:
            tx.sql("SELECT * FROM accounts")
            db.sql("UPDATE accounts SET cents = cents + 1 WHERE id = 1")
            tx.sql("UPDATE accounts SET cents = 0 WHERE id = 1")

    assert raised(WriteConflict, conflict).retryable
    assert db.sql("SELECT cents FROM accounts ORDER BY id") == [{"cents": 71}, {"cents": 130}]


def errors(db: Client, alice: Client) -> None:
    error = raised(UniqueViolation, lambda: db.sql("INSERT INTO accounts VALUES (3, 'ann')"))
    assert isinstance(error, ConstraintViolation)
    assert (error.code, error.sqlstate, error.table) == ("UNIQUE_VIOLATION", "23505", "accounts")
    assert (error.constraint, error.retryable) == ("accounts_name_key", False)
    assert not error.maybe_applied
    error = raised(ConstraintViolation, lambda: db.sql("INSERT INTO accounts VALUES (3, NULL)"))
    assert error.column == "name"
    assert raised(Error, lambda: db.sql("SELECT 1; SELECT 1 / 0")).details["statement"] == 1
    raised(NotFound, lambda: db.sql("SELECT * FROM missing"))
    raised(PermissionDenied, lambda: alice.sql("CREATE NAMESPACE hers"))
    with Client(URLS, user="alice", password="not her password") as stranger:
        raised(AuthenticationError, lambda: stranger.sql("SELECT 1"))
    assert issubclass(LeaseLost, Error)
    assert issubclass(Unavailable, Error)


def files(db: Client, alice: Client) -> None:
    insert = """INSERT INTO messages (id, chat_id, author, body, attachment)
                VALUES ($1, 'a', 'user', $1, FILE('f')) RETURNING attachment"""
    upload = Upload(b"a picture", name="a.png", mime="image/png")
    file: File = alice.sql(insert, ["file"], files={"f": upload})[0]["attachment"]
    assert (file.name, file.size, file.mime, len(file.sha256)) == ("a.png", 9, "image/png", 64)
    assert alice.download("messages", file) == b"a picture"
    assert db.download("chat.messages", file, as_user="alice") == b"a picture"
    [row] = db.sql(insert.replace("'user'", "'note'"), ["path"], files={"f": Upload(SCHEMA)})
    assert row["attachment"].name == "schema.sql"


def answer(job: Job) -> None:
    assert (job.user, job.table, job.op) == ("alice", "chat.messages", "insert")
    assert (job.key, job.payload["id"], job.dead_letter) == ("a", job.row["id"], None)
    assert not job.cancelled
    text = f"attempt {job.attempt}"
    match job.row["body"]:
        case "file":
            text = job.download(job.row["attachment"]).decode()
        case "fails" if job.attempt == 1:
            raise ValueError("no model")
        case "later" if not job.query("SELECT 1 FROM messages WHERE id = $1", ["wake"]):
            raise RetryLater(0.05)
        case "never":
            raise Reject("unanswerable")
        case "stream":
            text = job.stream(iter(["to", "kens"]), into="tokens", question=job.row["id"])
            job.write("INSERT INTO accounts VALUES ($1, 'streamed')", [9], as_user=False)
    job.write(REPLY, [job.row["chat_id"], job.row["id"], text])


def workers(db: Client, alice: Client) -> None:
    for question in ["fails", "later", "never", "stream"]:
        db.sql(ASK, [question, "a"], as_user="alice")
    headers = {"Authorization": f"Bearer {login('root', os.environ['DUET_PASSWORD'])}"}
    body = {"user": "worker", "name": "program"}
    key = httpx.post(f"{URLS[0]}/v1/api/auth/keys", json=body, headers=headers, timeout=60)
    with Client(URLS, token=key.json()["key"], namespace="chat") as service:
        options = {"concurrency": 2, "lease_seconds": 60, "grace_seconds": 30}
        worker: Worker = service.worker("questions", "agent", answer, **options)
        running = threading.Thread(target=lambda: worker.run(signals=False), daemon=True)
        running.start()
        is_woken = False
        for rows in alice.live("messages", where={"author": "agent"}, columns=["reply_to", "body"]):
            if len(rows) == 2 and not is_woken:
                is_woken = True
                alice.sql(ASK.replace("'user'", "'note'"), ["wake", "a"])
            if len(rows) == 4:
                break
        worker.stop()
        running.join()
    answers = [(row["reply_to"], row["body"]) for row in rows]
    assert sorted(answers) == [
        ("fails", "attempt 2"),
        ("file", "a picture"),
        ("later", "attempt 1"),
        ("stream", "tokens"),
    ], answers
    tokens = alice.sql("SELECT text FROM tokens WHERE question = 'stream' ORDER BY n")
    assert "".join(token["text"] for token in tokens) == "tokens"


def login(user: str, password: str) -> str:
    body = {"user": user, "password": password}
    return httpx.post(f"{URLS[0]}/v1/api/auth/login", json=body, timeout=60).json()["access_token"]


def following(db: Client) -> None:
    events = db.follow("accounts", where="id < 5", last=1)
    first: Change = next(events)
    ready = next(events)
    events.close()
    assert (first.kind, first.row["name"], ready.kind) == ("row", "bo", "ready")
    db.sql("UPDATE accounts SET cents = 0 WHERE id = 2; DELETE FROM accounts WHERE id = 2")
    events = db.follow("accounts", where="id < 5", last=1, after=ready.position)
    changes = [next(events), next(events)]
    events.close()
    assert [(it.kind, it.key) for it in changes] == [("update", first.key), ("delete", first.key)]


async def with_asyncio() -> None:
    async def tokens():
        yield "so"
        yield "rry"

    async def apologise(job: AsyncJob) -> None:
        assert (await job.query("SELECT current_user AS name")) == [{"name": "alice"}]
        text = await job.stream(tokens(), "tokens")
        job.write(REPLY, ["dead", job.row["id"], f"{text}: {job.dead_letter['error']}"])

    token = login("alice", PASSWORD)
    async with (
        AsyncClient(user="worker", password=PASSWORD, namespace="chat") as service,
        AsyncClient(URLS[1], token=lambda: token, namespace="chat") as alice,
    ):
        worker: AsyncWorker = service.worker("dead", "apologies", apologise, concurrency=1)
        running = asyncio.create_task(worker.run(signals=False))
        rows: list[Row] = []
        live = alice.live("messages", where={"chat_id": "dead"})
        while not rows:
            rows = await anext(live)
        await live.aclose()
        worker.stop()
        await running
        assert (rows[0]["reply_to"], rows[0]["body"]) == ("never", "sorry: Reject: unanswerable")

        async with service.transaction() as tx:
            assert isinstance(tx, AsyncTransaction)
            await tx.sql("DELETE FROM messages WHERE id <> $1", ["file"], as_user="alice")
        [[row]] = await alice.batch([("SELECT attachment FROM messages", ())])
        assert await alice.download("messages", row["attachment"]) == b"a picture"
        events = alice.follow("messages", columns=["id"])
        assert (await anext(events)).row == {"id": "file"}
        await events.aclose()


def main() -> None:
    with Client(namespace="chat", timeout=30, retry_for=30, ssl=ssl.create_default_context()) as db:
        db.sql(SCHEMA.read_text())
        alice = Client(URLS, user="alice", password=PASSWORD, namespace="chat")
        values(db)
        transactions(db)
        errors(db, alice)
        files(db, alice)
        workers(db, alice)
        following(db)
        alice.close()
    asyncio.run(with_asyncio())


main()
