import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from decimal import Decimal
from functools import partial
from uuid import UUID

import httpx
import pytest

import duetdb
from duetdb import AsyncClient, Upload
from harness import ASK, REPLY, WAIT, answers, group, until


def work(db, handler):
    db.worker("questions", "agent", handler).run_until_idle()


def work_async(ns, handler, intercept=None, **options):
    """Runs a worker until it is idle. `intercept(body, send)` replaces each request."""

    async def main():
        async with AsyncClient(namespace=ns) as db, asyncio.timeout(WAIT):
            if intercept:
                pool = db._api.transport._connections.pool
                send = pool.send
                pool.send = lambda sent, read: intercept(sent.read(), partial(send, sent, read))
            await db.worker("questions", "agent", handler, **options).run_until_idle()

    asyncio.run(main())


def reports(caplog):
    return [record.getMessage() for record in caplog.records if record.name == "duetdb"]


def test_a_refund_waits_for_its_approval(root, alice):
    plans = []

    def answer(job):
        job.step("plan", lambda: plans.append(job.row["body"]))
        if job.wait_for("approval", timeout=86400):
            job.step("refund", lambda: job.write(REPLY, [job.key]))

    keys = [7, UUID(int=2**127), Decimal("1.50"), 2.0, "refused", "cancelled"]
    texts = ["7", "80000000-0000-0000-0000-000000000000", "1.50", "2", "refused", "cancelled"]
    alice.batch((ASK, [text]) for text in texts)
    work(root, answer)
    for key in keys[:-1]:
        assert root.signal("questions", key, "approval", key != "refused", user="alice") == 1
    assert root.cancel("questions", "cancelled", user="alice") == 1
    work(root, answer)
    assert (answers(alice), sorted(plans)) == (sorted(texts[:4]), sorted(texts))
    with pytest.raises(TypeError, match="key"):
        root.cancel("questions", None)
    with pytest.raises(ValueError, match="user"):
        root.cancel("questions", "a", user="")


def test_a_failed_step_frees_its_name_and_discards_its_writes(root, alice):
    def answer(job):
        def write_and(then):
            job.write(REPLY, ["discarded"])
            return then()

        for error, text, then in [
            (ZeroDivisionError, "zero", lambda: 1 / 0),
            (TypeError, "'a' is not JSON.*model_dump", object),
            (ValueError, "'a' is not JSON", lambda: float("nan")),
            (RuntimeError, "inside a step", lambda: job.step("inner", list)),
            (RuntimeError, "inside a step", lambda: job.sleep(1)),
            (duetdb.NotFound, "missing", lambda: job.write("INSERT INTO missing VALUES (1)")),
        ]:
            with pytest.raises(error, match=text):
                job.step("a", partial(write_and, then))
        job.step("a", lambda: job.write(REPLY, ["kept"]))
        job.write(REPLY, [",".join(job._job._steps._names)])

    alice.sql(ASK, ["a"])
    work(root, answer)
    assert answers(alice) == ["a", "kept"]


def test_a_write_in_another_thread_does_not_miss_its_step(root, alice):
    def answer(job):
        def step():
            with pytest.raises(RuntimeError, match="copy_context"):
                threads.submit(job.write, REPLY, ["unknown"]).result()
            threads.submit(copy_context().run, job.write, REPLY, ["step"]).result()

        with ThreadPoolExecutor(1) as threads:
            job.step("a", step)
            threads.submit(job.write, REPLY, ["discarded"]).result()
        job.sleep(3600)

    alice.sql(ASK, ["a"])
    work(root, answer)
    assert answers(alice) == ["step"]


def test_concurrent_steps_keep_their_writes_and_finish_before_a_wait(alice, ns):
    async def answer(job):
        both = asyncio.Barrier(2)

        async def write(text):
            await both.wait()
            job.write(REPLY, [text])
            await both.wait()
            if text == "fails":
                raise ValueError

        await job.step("first", list)
        steps = [job.step(text, partial(write, text)) for text in ["fails", "commits"]]
        await asyncio.gather(job.sleep(3600), *steps, return_exceptions=True)

    alice.sql(ASK, ["a"])
    work_async(ns, answer)
    assert answers(alice) == ["commits"]


def test_threads_that_share_the_name_of_a_step_get_a_warning(root, alice, caplog):
    def answer(job):
        job.step("shared", list)
        with ThreadPoolExecutor(1) as thread:
            for name in ["own", "own", "shared", "shared"]:
                thread.submit(job.step, name, list).result()

    alice.sql(ASK, ["a"])
    work(root, answer)
    [warning] = reports(caplog)
    assert "several threads call the step 'shared'" in warning


def test_a_full_quota_costs_a_step_only_an_attempt(root, alice, ns):
    refusals = [duetdb.Error("full", "VALUE_TOO_LARGE")]
    refusals[0].reason = "USER_MAX_BYTES"

    async def refuses(body, send):
        if b'"STEP ' in body and refusals:
            raise refusals.pop()
        return await send()

    async def answer(job):
        await job.step("a", lambda: job.write(REPLY, [f"attempt {job.attempt}"]))

    alice.sql(ASK, ["a"])
    until(lambda: work_async(ns, answer, refuses) or group(root, ns)["lag"] == 0)
    assert answers(alice) == ["attempt 2"]


def test_a_step_writes_files(root, alice):
    sql = """INSERT INTO messages (chat_id, author, body, attachment)
             VALUES ('', 'agent', 'file', FILE('f'))"""

    def answer(job):
        job.step("a", lambda: job.write(sql, files={"f": Upload(b"made")}))
        job.sleep(3600)

    alice.sql(ASK, ["a"])
    work(root, answer)
    [row] = alice.sql("SELECT attachment FROM messages WHERE author = 'agent'")
    assert alice.download("messages", row["attachment"]) == b"made"


def test_lost_responses_repeat_no_step_and_fail_no_wait(root, alice, ns, caplog):
    lost, results = [], []

    async def loses_responses(body, send):
        response = await send()
        if b'"STEP ' in body:
            raise duetdb.Error("the outcome is unknown")
        if b'"WAIT ' in body and not lost:
            lost.append(body)
            raise httpx.ReadError("the connection broke")
        return response

    async def answer(job):
        results.append(await job.step("a", lambda: job.write(REPLY, ["once"]) or "stored"))
        await job.sleep(3600)

    alice.sql(ASK, ["a"])
    work_async(ns, answer, loses_responses)
    assert (results, answers(alice), len(lost)) == (["stored"], ["once"], 1)
    assert (group(root, ns)["in_flight"], reports(caplog)) == (0, [])


def test_a_cancelled_handler_that_raises_ends_its_message_silently(root, alice, ns, caplog):
    seen = []

    def answer(job):
        if not seen:
            seen.append(job.step("stored", lambda: "kept"))
            raise duetdb.RetryLater(0)
        root.cancel("questions", "a", user="alice")
        until(lambda: job.cancelled)
        seen.extend([job.step("stored", lambda: "again"), job.stream(["unread"], "tokens")])
        job.write(REPLY, ["discarded"])
        job.sleep(3600)

    alice.sql(ASK, ["a"])
    until(lambda: work(root, answer) or group(root, ns)["lag"] == 0)
    assert (seen, answers(alice), reports(caplog)) == (["kept", "kept", ""], [], [])
    assert group(root, ns)["dead_lettered"] == 0


def test_a_node_that_knows_no_cancels_is_asked_once(alice, ns, caplog):
    polls, refused = [], threading.Event()

    async def refuses(body, send):
        if b"SHOW CANCELLED" not in body:
            return await send()
        polls.append(body)
        refused.set()
        raise duetdb.Error("syntax error")

    async def answer(job):
        assert await asyncio.to_thread(refused.wait, WAIT)
        await job.query("SELECT pg_sleep(0.3)")
        job.write(REPLY, ["done"])

    alice.sql(ASK, ["a"])
    work_async(ns, answer, refuses)
    assert (answers(alice), len(polls), reports(caplog)) == (["done"], 1, [])


def test_lost_responses_repeat_no_child(root, alice, ns, caplog):
    lost = set()

    async def lose_once(body, send):
        response = await send()
        if (b"SPAWN" in body or b" RESULT " in body) and body not in lost:
            lost.add(body)
            raise httpx.ReadError("lost")
        return response

    async def answer(job):
        if job.parent:
            job.write(REPLY, [job.payload])
            return job.payload
        children = await asyncio.gather(*(job.spawn("c", "questions", "agent", it) for it in "xy"))
        results = await next(asyncio.as_completed([job.join(children), job.sleep(3600)]))
        job.write(REPLY, ["".join(results)])

    alice.sql(ASK, ["a"])
    # Each commit has a request of its own.
    work_async(ns, answer, lose_once, concurrency=1)
    assert (answers(alice), len(lost), reports(caplog)) == (["x", "xy", "y"], 4, [])


def test_a_spawn_and_a_join_refuse_wrong_arguments(root, alice):
    def answer(job):
        if job.parent:
            return
        spawn = partial(job.spawn, "c", "questions", "agent")
        for error, text, call in [
            (TypeError, "payload of the child 'c' is not JSON", lambda: spawn(object())),
            (duetdb.Error, "limit", lambda: spawn("x" * 2**20)),
            (TypeError, "group", lambda: job.spawn("c", "questions", None, 1)),
            (duetdb.Error, "missing", lambda: job.spawn("c", "questions", "missing", 1)),
            (RuntimeError, "inside a step", lambda: job.step("c", lambda: spawn(1))),
            (TypeError, "job.spawn", lambda: job.join(["c"])),
            (TypeError, "list", lambda: job.join(duetdb.Child("c"))),
            (duetdb.Error, "unknown", lambda: job.join([duetdb.Child("unknown")])),
            (TypeError, "timeout", lambda: job.join([], timeout="1")),
        ]:
            with pytest.raises(error, match=text):
                call()
        job.write(REPLY, [spawn(1).name])

    alice.sql(ASK, ["a"])
    work(root, answer)
    assert answers(alice) == ["c"]


def test_endless_recursion_fails_each_job_once(root, alice, ns):
    options = "dead_letter = NULL, max_deliveries = NULL"
    root.sql(f"ALTER CONSUMER GROUP 'agent' ON {ns}.questions WITH ({options})")
    alice.sql(ASK, ["a"])
    work(root, lambda job: job.join([job.spawn("deeper", "questions", "agent", None)]))
    assert (group(root, ns)["lag"], group(root, ns)["dropped"]) == (0, 9)


@pytest.mark.parametrize("is_first", [True, False])
def test_a_step_that_fails_at_once_gives_its_name_to_no_sibling(alice, ns, is_first):
    seen = []

    async def answer(job):
        def fetch(letter):
            if letter == "a" and job.attempt == 1:
                raise OSError("unreachable")
            job.write(REPLY, [letter])
            return letter

        if not is_first:
            await job.step("plan", list)
        seen.extend(await asyncio.gather(*(job.step("fetch", partial(fetch, x)) for x in "abc")))

    def has_finished():
        work_async(ns, answer)
        return seen

    alice.sql(ASK, ["a"])
    assert until(has_finished) == answers(alice) == ["a", "b", "c"]
