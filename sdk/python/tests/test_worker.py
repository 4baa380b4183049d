import asyncio
import os
import signal
import threading
from queue import Queue

import pytest

import duetdb
from duetdb import AsyncClient
from harness import ASK, REPLY, WAIT, answers, group, running, until


def test_each_commit_of_a_busy_worker_leases_its_next_message(root, alice, ns, caplog):
    alice.batch([(ASK, [body]) for body in "abc"])
    caplog.set_level("INFO", "httpx")

    def answer(job):
        job.write(REPLY, [str(caplog.text.count("/topics/consume"))])

    with running(root.worker("questions", "agent", answer, concurrency=1)):
        until(lambda: group(root, ns)["lag"] == 0)
    assert answers(alice) == ["1", "1", "1"]


def test_tokens_can_go_to_an_ordinary_table(root, alice):
    root.sql("""CREATE USER TABLE kept (question TEXT, attempt TEXT, n INT, text TEXT,
                PRIMARY KEY (question, attempt, n))""")

    def model(job):
        yield "a"
        until(lambda: job.query("SELECT * FROM kept WHERE question = $1", [job.key]))
        yield "b"

    def answer(job):
        job.write(REPLY, [job.stream(model(job), "kept", question=job.key)])

    alice.batch((ASK, [key]) for key in "xy")
    root.worker("questions", "agent", answer, concurrency=1).run_until_idle()
    rows = alice.sql("SELECT n, text FROM kept ORDER BY question, n")
    assert [tuple(row.values()) for row in rows] == [(0, "a"), (1, "b")] * 2
    assert answers(alice) == ["ab", "ab"]


def test_a_failure_discards_the_writes_and_returns_the_message(root, alice, ns):
    delays = iter([True] * 4 + [False])

    def answer(job):
        job.write(REPLY, [f"{job.row['body']} {job.attempt}"])
        match job.row["body"]:
            case "error":
                raise ValueError("no model \ud800")
            case "exit":
                raise SystemExit(3)
            case "reject":
                raise duetdb.Reject("never")
            case "parameter":
                job.write(REPLY)
            case "query":
                job.query(REPLY, ["too early"])
            case "later" if next(delays):
                raise duetdb.RetryLater(0.01)

    expected = {
        "error": (3, "ValueError: no model"),
        "exit": (3, "SystemExit"),
        "reject": (1, "never"),
        "parameter": (3, "number of parameters"),
        "query": (3, "job.write"),
    }
    alice.batch((ASK, [body]) for body in [*expected, "later"])
    letters = {}
    with (
        running(root.worker("questions", "agent", answer)),
        running(root.worker("dead", "g", lambda job: letters.update({job.key: job.dead_letter}))),
    ):
        until(lambda: group(root, ns)["lag"] == 0 and len(letters) == len(expected))
    assert answers(alice) == ["later 1"]
    for key, (deliveries, text) in expected.items():
        assert letters[key]["deliveries"] == deliveries
        assert text in letters[key]["error"]


def test_a_group_without_a_backoff_does_not_retry_at_once(root, alice):
    alice.sql(ASK, ["a"])
    times = Queue()

    def fail(job):
        times.put(root.sql("SELECT now() AS now")[0]["now"])
        raise ValueError

    with running(root.worker("questions", "plain", fail)):
        first, second = times.get(timeout=WAIT), times.get(timeout=WAIT)
    assert (second - first).total_seconds() > 0.9


def test_leases_are_extended_and_concurrency_is_limited(root, alice, ns):
    alice.batch((ASK, [body]) for body in "abc")
    root.sql(f"CREATE CONSUMER GROUP 'clock' ON {ns}.questions")
    began, go_on = Queue(), threading.Event()

    def answer(job):
        began.put(job.attempt)
        assert go_on.wait(WAIT)
        job.write(REPLY, [job.row["body"]])

    with running(root.worker("questions", "agent", answer, concurrency=2, lease_seconds=3)):
        assert [began.get(timeout=WAIT), began.get(timeout=WAIT)] == [1, 1]
        # Wait until a later and longer lease has expired.
        root.sql(f"CONSUME FROM {ns}.questions GROUP 'clock' WITH (lease_seconds = 4)")
        until(lambda: group(root, ns, "clock")["in_flight"] == 0)
        assert (group(root, ns)["in_flight"], began.qsize()) == (2, 0)
        go_on.set()
        until(lambda: group(root, ns)["lag"] == 0)
    assert (answers(alice), group(root, ns)["redelivered"]) == (["a", "b", "c"], 0)


def test_a_lost_lease_cancels_the_handler(root, alice, ns):
    reset = f"RESET CONSUMER GROUP 'agent' ON {ns}.questions TO LATEST"
    outcomes = []

    def answer(job):
        job.write(REPLY, ["too late"])
        root.sql(reset)
        until(lambda: job.cancelled)
        with pytest.raises(duetdb.LeaseLost):
            job.stream(["too late"], "tokens")
        outcomes.append("noticed")

    async def main():
        async with AsyncClient(namespace=ns) as db:

            async def answer(job):
                await db.sql(reset)
                try:
                    await asyncio.Event().wait()
                except asyncio.CancelledError:
                    outcomes.append("cancelled")
                    worker.stop()
                    raise

            worker = db.worker("questions", "agent", answer, lease_seconds=2)
            await asyncio.wait_for(worker.run(), WAIT)

    alice.sql(ASK, ["a"])
    with running(root.worker("questions", "agent", answer, lease_seconds=2, concurrency=1)):
        until(lambda: outcomes)
    alice.sql(ASK, ["b"])
    asyncio.run(main())
    assert outcomes == ["noticed", "cancelled"]
    assert answers(alice) == alice.sql("SELECT * FROM tokens") == []


def test_sigterm_lets_handlers_finish_within_their_grace(root, alice, ns):
    alice.batch((ASK, [body]) for body in ["quick", "slow", "waiting"])
    both, end = threading.Barrier(2), threading.Event()

    def answer(job):
        both.wait(WAIT)
        if job.row["body"] == "quick":
            os.kill(os.getpid(), signal.SIGTERM)
            until(worker._worker._stopping.is_set)
        else:
            end.wait(WAIT)
        job.write(REPLY, [job.row["body"]])

    worker = root.worker("questions", "agent", answer, concurrency=2, grace_seconds=2)
    worker.run()
    end.set()
    assert signal.getsignal(signal.SIGTERM) == signal.SIG_DFL
    assert answers(alice) == ["quick"]
    left = root.sql(f"CONSUME FROM {ns}.questions GROUP 'agent' WITH (payload_format = 'json')")
    assert sorted((row["key"], row["deliveries"]) for row in left) == [("slow", 1), ("waiting", 1)]


def test_a_worker_that_cannot_work_says_why(root, alice):
    async def asynchronous(job):
        pass

    with pytest.raises(duetdb.NotFound):
        root.worker("missing", "agent", print).run()
    with pytest.raises(duetdb.PermissionDenied):
        alice.worker("questions", "agent", print).run()
    with pytest.raises(TypeError, match="AsyncClient"):
        root.worker("questions", "agent", asynchronous)


def test_a_row_keeps_its_types_through_a_wait_a_dead_letter_and_a_redrive(root, ns):
    root.sql(f"""CREATE TABLE t (id INT PRIMARY KEY, n BIGINT); CREATE TOPIC {ns}.rows;
        ALTER TOPIC {ns}.rows ADD SOURCE t ON INSERT; CREATE TOPIC {ns}.failed;
        CREATE CONSUMER GROUP 'g' ON {ns}.rows
        WITH (dead_letter = '{ns}.failed', ordered_by_key = true)""")
    root.sql("INSERT INTO t VALUES (1, 7)")
    seen = []

    def handle(job):
        seen.append(job.row["n"])
        if len(seen) <= 2:
            job.wait_for("approval")
            raise duetdb.Reject("denied")

    def run(topic):
        root.worker(topic, "g", handle).run_until_idle()

    run("rows")
    root.sql("ALTER TABLE t ALTER COLUMN n TYPE TEXT")
    root.signal("rows", "1", "approval", True)
    run("rows")
    run("failed")
    root.sql(f"REDRIVE {ns}.failed")
    run("rows")
    assert seen == [7, 7, 7, 7]
