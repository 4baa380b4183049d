"""Each test runs with both clients."""

import asyncio
import re
import threading
from functools import partial

import pytest
from helpers import Awaited, dead_letters, one_attempt

import duetdb
from duetdb import Signal, WaitTimeout
from harness import ASK, REPLY, answers, group, shown, until

ASK_IN = "INSERT INTO messages (chat_id, author, body) VALUES ($1, 'user', $2)"


def reports(caplog):
    return [record.getMessage() for record in caplog.records if record.name == "duetdb"]


def test_a_step_is_not_called_again(alice, finish):
    calls, results = [], []

    async def answer(job):
        def plan():
            calls.append(job.attempt)
            job.write(REPLY, ["step"])
            return {"tools": ("a", 1.5), 7: None}

        job.write(REPLY, [f"handler {job.attempt}"])
        results.append([await job.step("plan", plan), await job.step("nothing", lambda: None)])
        if job.attempt == 1:
            raise ValueError

    alice.sql(ASK, ["a"])
    finish(answer)
    assert (calls, results) == ([1], [[{"tools": ["a", 1.5], "7": None}, None]] * 2)
    assert answers(alice) == ["handler 2", "step"]


def test_repeated_step_names_are_numbered(alice, ns, finish):
    results, names = [], []

    async def answer(job):
        results.append([await job.step("n", partial(str, n * job.attempt)) for n in [1, 2, 3]])
        if job.attempt == 1:
            raise ValueError
        lease = (job.job._job if isinstance(job, Awaited) else job)._lease.id
        sql = f"SHOW STEPS {ns}.questions GROUP 'agent' LEASE $1"
        names.extend(row["name"] for row in await job.query(sql, [lease], as_user=False))

    alice.sql(ASK, ["a"])
    finish(answer)
    assert (results, names) == ([["1", "2", "3"]] * 2, ["n", "n#2", "n#3"])


def test_a_wait_holds_no_worker(root, alice, ns, work, caplog):
    root.sql(f"ALTER CONSUMER GROUP 'agent' ON {ns}.questions WITH (user_signals = true)")
    one_attempt(root, ns)
    ended, signals = [], []

    async def answer(job):
        if job.row["body"] == "waits":
            signals.append(await job.wait_for_signal("approval", timeout=3600))
        ended.append((job.row["body"], job.attempt))

    alice.batch([(ASK_IN, ["a", "waits"]), (ASK_IN, ["a", "behind"]), (ASK_IN, ["b", "other"])])
    work(answer, concurrency=1)
    state = group(root, ns)
    assert (ended, state["lag"], state["in_flight"]) == ([("other", 1)], 2, 0)
    assert alice.signal("questions", "b", "approval") == 0
    assert alice.signal("questions", "a", "approval", {"is": ["fine"]}) == 1
    work(answer, concurrency=1)
    assert ended == [("other", 1), ("waits", 1), ("behind", 1)]
    assert (signals, reports(caplog)) == ([Signal({"is": ["fine"]}, "alice")], [])


def test_a_wait_cannot_be_caught(root, alice, ns, work, caplog):
    caught = []

    async def answer(job):
        job.write(REPLY, ["before"])
        try:
            job.write(REPLY, [await job.wait_for("approval")])
        except BaseException as first:
            caught.append(first)
            try:
                job.write(REPLY, ["caught"])
            except BaseException as second:
                caught.append(second)

    alice.sql(ASK, ["a"])
    work(answer)
    assert [isinstance(each, Exception) for each in caught] == [False, False]
    assert (answers(alice), group(root, ns)["lag"], reports(caplog)) == ([], 1, [])
    assert root.signal("questions", "a", "approval", "yes", user="alice") == 1
    work(answer)
    assert answers(alice) == ["before", "yes"]


def test_a_sleep_and_a_timeout_end(root, alice, ns, finish):
    one_attempt(root, ns)
    runs = []

    async def answer(job):
        runs.append(job.attempt)
        await job.sleep(0.1)
        try:
            await job.wait_for("approval", timeout=0.1)
        except WaitTimeout as error:
            job.write(REPLY, [f"timeout {isinstance(error, TimeoutError)}"])

    alice.sql(ASK, ["a"])
    finish(answer)
    assert (answers(alice), runs) == (["timeout True"], [1, 1, 1])


def test_a_wait_after_a_failure_is_not_reused(root, alice, ns, work):
    failures = [ConnectionError()]

    def call():
        if failures:
            raise failures.pop()

    async def answer(job):
        while True:
            try:
                await job.step("call", call)
                break
            except ConnectionError:
                await job.sleep(0)
                await job.wait_for("approval")
        approval = await job.wait_for("approval")
        await job.step("say", lambda: job.write(REPLY, [approval]))
        await job.sleep(86400)
        job.write(REPLY, ["too early"])

    alice.sql(ASK, ["a"])
    for value in ["retry", "book"]:
        work(answer)
        assert root.signal("questions", "a", "approval", value, user="alice") == 1
    work(answer)
    assert (answers(alice), group(root, ns)["lag"]) == (["book"], 1)


def test_a_cancel_keeps_the_text_so_far(root, alice, ns, work, caplog):
    reached = []

    def cancel():
        until(lambda: shown(alice.sql("SELECT * FROM tokens")) == "so far")
        reached.append(root.cancel("questions", "a", user="alice"))

    def slow(job):
        yield "so far"
        until(lambda: job.cancelled)
        yield " too late"

    async def hangs():
        yield "so far"
        try:
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            raise ConnectionError("aborted") from None

    async def answer(job):
        text = await job.stream(slow(job) if isinstance(job, Awaited) else hangs(), "tokens")
        with pytest.raises(duetdb.Cancelled):
            await job.step("new", lambda: reached.append("the step"))
        job.write(REPLY, [f"{text} {job.cancelled}"])

    alice.sql(ASK, ["a"])
    (user := threading.Thread(target=cancel)).start()
    work(answer)
    user.join()
    assert (answers(alice), reached) == (["so far True"], [1])
    assert (group(root, ns)["lag"], reports(caplog)) == (0, [])


def test_a_large_step_result_is_refused(root, alice, ns, work):
    async def answer(job):
        await job.step("large", lambda: job.write(REPLY, ["step"]) or "x" * 2**20)

    one_attempt(root, ns)
    alice.sql(ASK, ["a"])
    work(answer)
    assert re.search("result.*(limit|1048576|1 MiB)", dead_letters(root)["a"])
    assert answers(alice) == []
