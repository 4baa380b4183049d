import asyncio
import math
import os
import socket
import threading
from contextlib import closing
from pathlib import Path
from queue import Queue
from tempfile import TemporaryDirectory

import pytest
from helpers import dead_letters, job_rows, one_attempt, proxy, with_topic, work_async

import duetdb
from duetdb import AsyncClient, Client, Json, Upload
from harness import ASK, REPLY, WAIT, answers, fault, group, running, until


def test_work_commits_once_as_its_user(root, alice, ns):
    root.sql("CREATE TABLE usage (name TEXT)")
    other = "o'brien\\"
    sql = """INSERT INTO messages (chat_id, author, body, attachment)
             VALUES ('a', 'user', '', FILE('f'))"""
    alice.sql(sql, files={"f": Upload(b"from alice")})
    root.sql(sql, files={"f": Upload(b"from another")}, as_user=other)
    seen = threading.Event()

    def model(job):
        yield job.download(job.row["attachment"]).decode()
        assert seen.wait(WAIT)
        yield f", {len(job.query('SELECT * FROM messages'))} row"
        yield "é" * 250_000

    def answer(job):
        job.write(REPLY, [job.stream(model(job), "tokens")[:19]])
        job.write("INSERT INTO usage VALUES ($1)", [job.user], as_user=False)

    with running(root.worker("questions", "agent", answer)):
        assert next(filter(None, alice.live("tokens")))[0]["text"] == "from alice"
        assert answers(alice) == []
        seen.set()
        until(lambda: group(root, ns)["lag"] == 0)
    assert answers(alice) == ["from alice, 1 rowéé"]
    assert answers(root, as_user=other) == ["from another, 1 row"]
    tokens = "".join(row["text"] for row in alice.sql("SELECT text FROM tokens ORDER BY n"))
    assert tokens == "from alice, 1 row" + "é" * 250_000
    assert {row["name"] for row in root.sql("SELECT * FROM usage")} == {"alice", other}


def test_a_handler_that_does_not_run_acks_nothing(root, alice, ns):
    def generator(job):
        yield

    async def async_generator(job):
        yield

    async def coroutine(job):
        pass

    async def forgets_to_await(job):
        return coroutine(job)

    for db in [root, AsyncClient()]:
        for handler in [None, "answer", generator, async_generator]:
            with pytest.raises(TypeError, match="handler"):
                db.worker("questions", "agent", handler)
    one_attempt(root, ns)
    for body in [generator, async_generator, coroutine]:
        alice.sql(ASK, [body.__name__])
        root.worker("questions", "agent", lambda job, body=body: body(job)).run_until_idle()
    alice.sql(ASK, ["function"])
    root.worker("questions", "agent", lambda job: coroutine).run_until_idle()
    handlers = [lambda job: None, lambda job: generator(job), forgets_to_await]
    for at, handler in enumerate(handlers):
        alice.sql(ASK, [str(at)])
        work_async(ns, handler)
    errors = list(dead_letters(root).values())
    assert [error.startswith("TypeError: the handler") for error in errors] == [True] * 7


def test_a_late_write_is_refused(root, alice, ns):
    jobs, refusals = [], []

    def answer(job):
        jobs.append(job)
        params = [["early"]]
        job.write(REPLY.replace("$1", "($1::text[])[1]"), params)
        params[0][0] = "changed"

    def during_the_commit(path, body, forward):
        if b"ACK" in body:
            try:
                jobs[0].write(REPLY, ["in flight"])
            except duetdb.LeaseLost as error:
                refusals.append(error)
        return forward()

    async def answer_async(job):
        jobs.append(job)

    alice.sql(ASK, ["a"])
    with proxy(during_the_commit) as url, Client(url, namespace=ns) as db:
        db.worker("questions", "agent", answer).run_until_idle()
    alice.sql(ASK, ["b"])
    work_async(ns, answer_async)
    for late in [
        lambda: jobs[0].write(REPLY, ["late"]),
        lambda: jobs[0].query("SELECT 1"),
        lambda: jobs[0].stream([], "tokens"),
        lambda: jobs[1].write(REPLY, ["late"]),
    ]:
        with pytest.raises(duetdb.LeaseLost, match="already returned"):
            late()
    assert (answers(alice), len(refusals)) == (["early"], 1)


def test_a_job_writes_as_a_named_user(root, alice):
    def answer(job):
        for as_user in [True, "bob", False]:
            job.write(REPLY, [str(as_user)], as_user=as_user)

    alice.sql(ASK, ["a"])
    root.worker("questions", "agent", answer).run_until_idle()
    assert answers(alice) == ["True"]
    assert answers(root, as_user="bob") == ["bob"]
    assert answers(root) == ["False"]


def test_an_empty_user_is_refused(root, alice):
    def refuses(method, *arguments):
        for empty in [None, ""]:
            with pytest.raises(ValueError, match="as_user is empty"):
                method(*arguments, as_user=empty)

    def answer(job):
        refuses(job.write, REPLY, ["nobody"])
        refuses(job.query, "SELECT 1")
        refuses(job.stream, ["nobody"], "tokens")
        job.write(REPLY, ["checked"])

    refuses(root.sql, REPLY, ["nobody"])
    refuses(root.download, "messages", None)
    refuses(root.file_url, "messages", None)
    with root.transaction() as tx:
        refuses(tx.sql, REPLY, ["nobody"])
    alice.sql(ASK, ["a"])
    root.worker("questions", "agent", answer).run_until_idle()
    assert (answers(alice), answers(root)) == (["checked"], [])


def test_unknown_options_are_refused(root, alice):
    def refuses(method, *arguments, **wrong):
        for name, value in {"misspelt": 1, **wrong}.items():
            with pytest.raises((TypeError, ValueError), match=name):
                method(*arguments, **{name: value})

    def answer(job):
        refuses(job.write, REPLY, ["a"], as_user=0, files=[Upload(b"")])
        refuses(job.query, "SELECT 1")
        refuses(job.download, None)
        refuses(job.stream, [], "tokens")
        job.write(REPLY, ["checked"])

    for client in [Client, AsyncClient]:
        refuses(client, timeout="1", retry_for=math.nan, vectors="floats", token=1, ssl=False)
        refuses(client, namespace=1)
    refuses(root.sql, "SELECT 1", as_user=True, timeout=-1, idempotency_key=1)
    refuses(root.batch, [], idempotency_key=b"1")
    refuses(root.download, "messages", None, as_user=1)
    refuses(root.file_url, "messages", None, as_user=1)
    refuses(root.follow, "messages", after=1, last="1", columns="id")
    refuses(root.live, "messages", where=["id"], columns=1, last=1.5)
    with root.transaction() as tx:
        refuses(tx.sql, "SELECT 1", as_user=False)
    create = (root.worker, "questions", "agent", answer)
    refuses(*create, concurrency=1.5, lease_seconds=1.5, grace_seconds=math.nan, timeout_seconds=0)
    refuses(*create, concurrency=0, grace_seconds="1", timeout_seconds=math.nan)
    worker = root.worker("questions", "agent", answer)
    refuses(worker.run)
    refuses(worker.run_until_idle, signals=0)
    alice.sql(ASK, ["a"])
    worker.run_until_idle()
    assert answers(alice) == ["checked"]


def test_a_job_writes_files(root, alice, ns, tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    root.sql("CREATE USER TABLE made (name TEXT, score DOUBLE, file FILE)")
    one_attempt(root, ns)
    lost = []

    def answer(job):
        with TemporaryDirectory() as directory:
            (path := Path(directory, "a.txt")).write_text(job.key)
            sql = "INSERT INTO made VALUES ($1, $2, FILE('f'))"
            job.write(sql, [job.key, math.inf], files={"f": Upload(path)})
        if job.key == "raises":
            raise ValueError
        if job.key == "fails":
            job.write("INSERT INTO missing VALUES (1)")

    def loses_an_upload_and_a_commit(path, body, forward):
        response = forward()
        for mark in [b"\r\n\r\ngood\r\n", b'"COMMIT"']:
            if mark in body and mark not in lost:
                return lost.append(mark)
        return response

    alice.batch((ASK, [key]) for key in ["good", "raises", "fails"])
    with proxy(loses_an_upload_and_a_commit) as url, Client(url, namespace=ns) as db:
        db.worker("questions", "agent", answer).run_until_idle()
    [row] = alice.sql("SELECT * FROM made")
    assert (row["name"], row["score"], row["file"].name) == ("good", math.inf, "a.txt")
    assert alice.download("made", row["file"]) == b"good"
    assert (sorted(dead_letters(root)), len(lost)) == (["fails", "raises"], 2)
    assert list(tmp_path.iterdir()) == []


def test_a_large_job_commits(root, alice, ns):
    root.sql("CREATE TABLE chunks (kind TEXT, embedding VECTOR(1536))")
    embedding = [1 / (n + 3) for n in range(1536)]
    attempts, changes = [], []

    def answer(job):
        attempts.append(job.attempt)
        count, vector = (300, embedding) if job.key == "embeddings" else (1001, None)
        for _ in range(count):
            job.write("INSERT INTO chunks VALUES ($1, $2)", [job.key, vector], as_user=False)

    def changes_the_leader(path, body, forward):
        response = forward()
        if b'"writes"' in body and not changes:
            changes.append(leader := fault("leader"))
            fault(f"kill {leader}")
            fault(f"start {leader}")
        return response

    alice.batch((ASK, [key]) for key in ["embeddings", "writes"])
    with proxy(changes_the_leader) as url, Client(url, namespace=ns) as db:
        db.worker("questions", "agent", answer, concurrency=1).run_until_idle()
    counts = root.sql("SELECT count(*) AS n FROM chunks GROUP BY kind ORDER BY kind")
    assert (counts, attempts, len(changes)) == ([{"n": 300}, {"n": 1001}], [1, 1], 1)
    assert group(root, ns)["lag"] == 0


def test_a_long_delay_costs_no_attempt(root, alice, ns):
    def answer(job):
        raise duetdb.RetryLater(float(job.key))

    one_attempt(root, ns)
    alice.batch((ASK, [seconds]) for seconds in ["86400", "inf"])
    root.worker("questions", "agent", answer).run_until_idle()
    state = group(root, ns)
    assert (state["lag"], state["in_flight"], state["dead_lettered"]) == (2, 0, 0)
    assert root.sql(f"CONSUME FROM {ns}.questions GROUP 'agent'") == []


def test_a_hung_handler_times_out(root, alice, ns):
    end, late = threading.Event(), Queue()

    def answer(job):
        job.write(REPLY, [job.key])
        if job.key == "hangs":
            end.wait(WAIT)
            late.put(job.cancelled)

    async def ignores_cancellation(job):
        job.write(REPLY, [job.key])
        try:
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            late.put("cancelled")
            await asyncio.Event().wait()

    one_attempt(root, ns)
    alice.batch((ASK, [key]) for key in ["hangs", "next"])
    root.worker("questions", "agent", answer, concurrency=1, timeout_seconds=0.5).run_until_idle()
    end.set()
    assert late.get(timeout=WAIT) is True
    alice.sql(ASK, ["async"])
    work_async(ns, ignores_cancellation, timeout_seconds=0.1)
    errors = dead_letters(root)
    assert (sorted(errors), late.get_nowait()) == (["async", "hangs"], "cancelled")
    assert "did not end within 0.5 s" in errors["hangs"]
    assert answers(alice) == ["next"]


class Unprintable(Exception):
    def __str__(self):
        raise SystemExit

    __repr__ = __str__


def test_any_failure_is_reported(root, alice, ns):
    def caused(error, cause):
        error.__cause__, cause.__cause__ = cause, error
        return error

    failures = {
        "unprintable": (Unprintable(), "Unprintable"),
        "number": (ValueError(10**5000), "ValueError"),
        "exit": (SystemExit(3), "SystemExit: 3"),
        "interrupt": (KeyboardInterrupt(), "KeyboardInterrupt"),
        "cancelled": (asyncio.CancelledError(), "CancelledError"),
        "stop": (StopIteration("empty"), "StopIteration: empty"),
        "lease": (duetdb.LeaseLost("of another job"), "of another job"),
        "characters": (ValueError("a\0b\ud800c"), "ValueError: a\ufffdb?c"),
        "cause": (caused(ValueError("é" * 5000), KeyError("root")), "caused by KeyError: 'root'"),
        "group": (ExceptionGroup("tasks", [OSError("inner")]), "OSError: inner"),
    }

    def answer(job):
        job.write(REPLY, [job.key])
        if job.key in failures:
            raise failures[job.key][0]

    async def answer_async(job):
        answer(job)

    one_attempt(root, ns)
    blocking = root.worker("questions", "agent", answer)
    for run in [blocking.run_until_idle, lambda: work_async(ns, answer_async)]:
        alice.batch((ASK, [key]) for key in [*failures, "fine"])
        run()
        errors = dead_letters(root)
        for key, (_, text) in failures.items():
            assert text in errors[key]
    assert answers(alice) == ["fine", "fine"]


def test_an_unreadable_row_stops_nothing(root, ns):
    with_topic(root, ns, "id INT PRIMARY KEY, doc JSONB, docs JSONB[]")
    huge = {"n": [-(10**5000) - 7, 0.5, 'a"]', None]}
    with closing(root.live("t")) as live:
        assert next(live) == []
        root.sql("INSERT INTO t VALUES (1, $1, $2)", [huge, [huge, Json(10**5000)]])
        expected = [{"id": 1, "doc": huge, "docs": [huge, 10**5000]}]
        assert next(live) == root.sql("SELECT * FROM t") == job_rows(root) == expected
    with pytest.raises(duetdb.Error, match="too many digits"):
        root.sql("SELECT $1", [10**5000])

    # Published texts can be deeper than a column's JSON, and can name any table.
    texts = ["[" * 5000 + "]" * 5000, '{"_table": "a.b", "before": 1, "after": 2}', "7"]
    root.batch((f"PUBLISH INTO {ns}.rows (payload) VALUES ($1)", [text]) for text in texts)
    payloads = []
    worker = root.worker("rows", "g", lambda job: payloads.append(job.payload), concurrency=1)
    worker.run_until_idle()
    assert [type(payload) for payload in payloads] == [list, int]


def test_a_split_character_is_streamed(root, alice):
    def model(job):
        yield "a\ud83d"
        until(lambda: job.query("SELECT * FROM tokens"))
        yield from ["", "\ude00b\ud83d", "\ude01", "\ude02c\ud83d"]

    def answer(job):
        job.write(REPLY, [job.stream(model(job), "tokens")])

    alice.sql(ASK, ["a"])
    root.worker("questions", "agent", answer).run_until_idle()
    tokens = "".join(row["text"] for row in alice.sql("SELECT text FROM tokens ORDER BY n"))
    assert answers(alice) == [tokens] == ["a😀b😁\ufffdc\ufffd"]


def test_a_worker_runs_until_idle(root, alice, ns):
    woken = threading.Event()

    def answer(job):
        if job.key == "waits":
            alice.sql(ASK, ["wakes"])
            assert woken.wait(WAIT)
        elif job.key == "wakes":
            woken.set()
        elif job.key == "later":
            raise duetdb.RetryLater(3600)
        elif len(job.key) < 3:
            job.write(ASK, [job.key + "+"])
        job.write(REPLY, [job.key])

    worker = root.worker("questions", "agent", answer)
    worker.run_until_idle()
    alice.batch((ASK, [key]) for key in ["a", "later", "waits"])
    worker.run_until_idle()
    assert answers(alice) == ["a", "a+", "a++", "waits", "wakes"]


def test_the_history_names_the_worker(root, alice, ns):
    alice.batch((ASK, [key]) for key in "abc")
    root.worker("questions", "agent", lambda job: None, concurrency=1).run_until_idle()
    rows = root.sql("SELECT worker FROM system.deliveries WHERE topic_id = $1", [f"{ns}.questions"])
    assert [row["worker"] for row in rows] == [f"{socket.gethostname()[:60]}:{os.getpid()}"] * 3
