"""Races and several waits. A sleep is over at once or lasts a day, so no result depends on time."""

import asyncio
import gc
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial

import pytest
from helpers import proxy, work_async

from duetdb import AsyncClient, JobStatus, Reject, RetryLater
from harness import ASK, REPLY, answers, group

DAY = 86400


async def first(*calls, cancels):
    """Returns the result of the only call that has finished."""
    tasks = [asyncio.ensure_future(each) for each in calls]
    [winner], losers = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    for loser in losers if cancels else []:
        loser.cancel()
    return winner.result()


race = partial(first, cancels=True)


@pytest.fixture
def converse(root, alice, ns, caplog):
    """Returns the result of a job that needs all these signals, whose values are 1, 2 and so on."""

    def run(handler, *signals):
        async def answer(job):
            results.append(await handler(job))

        results = []
        alice.sql(ASK, ["a"])
        for value, name in enumerate(signals, 1):
            work_async(ns, answer)
            assert alice.signal("questions", "a", name, value) == 1
        work_async(ns, answer)
        # asyncio logs the exception of a task when it is collected.
        gc.collect()
        assert (len(results), group(root, ns)["lag"], caplog.messages) == (1, 0, [])
        return results[0]

    return run


def test_the_first_wait_of_a_race_wins(converse):
    async def in_both_orders(job):
        winners = []
        for seconds in [DAY, 0, DAY]:
            winners.append(await race(job.sleep(seconds), job.wait_for("ok")))
            winners.append(await race(job.wait_for("ok"), job.sleep(seconds)))
        return winners

    async def long_lived(job):
        stop = asyncio.create_task(job.wait_for("stop"))
        winners = []
        while not stop.done():
            ok = asyncio.create_task(job.wait_for("ok"))
            winners.append(await first(stop, ok, cancels=False))
            ok.cancel()
            await job.query("SELECT 1")
        return [*winners, await job.wait_for("ok")]

    assert converse(in_both_orders, *["ok"] * 4) == [1, 2, None, None, 3, 4]
    assert converse(long_lived, "ok", "ok", "stop", "ok") == [1, 2, 3, 4]


def test_a_wait_that_is_cancelled_or_dropped_uses_no_signal(alice, converse):
    async def during_a_later_wait(job):
        await race(job.wait_for("ok"), job.sleep(0))
        return [await job.wait_for("pause"), await job.wait_for("ok")]

    async def against_a_step(job):
        await race(job.wait_for("ok"), job.step("fast", list))
        await asyncio.to_thread(alice.sql, "SELECT 1")
        return "ended"

    async def wrapped(job):
        async def approval():
            return await job.wait_for("ok")

        await race(approval(), job.sleep(0))
        return await job.wait_for("ok")

    assert converse(during_a_later_wait, "ok", "pause") == [2, 1]
    assert converse(against_a_step) == "ended"
    assert converse(wrapped, "ok") == 1


def test_waits_get_their_signals_in_the_order_of_their_calls(converse):
    async def answer(job):
        async def second():
            await job.step("a", list)
            return await job.wait_for("x")

        return await asyncio.gather(job.wait_for("x"), second(), second())

    assert converse(answer, *"xxx") == [1, 2, 3]


@pytest.mark.parametrize("is_nested", [False, True])
def test_a_cancelled_loser_gives_its_result_to_no_other_step(alice, converse, is_nested):
    async def call(step):
        await (asyncio.gather(step) if is_nested else step)

    async def answer(job):
        results = []
        for n in range(3):
            tasks = [asyncio.create_task(call(job.step(name, partial(int, n)))) for name in "ab"]
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            # The event loop stands still, so a commit that was sent arrives before the cancel.
            alice.sql("DELETE FROM messages WHERE id = ''")
            tasks[1].cancel()
            await asyncio.wait(tasks)
            results.append(await job.step("b", partial(str, n)))
        runs.append(results)
        await job.wait_for("ok")

    runs = []
    converse(answer, "ok")
    assert runs == [["0", "1", "2"]] * 2


@pytest.mark.parametrize("has_committed", [False, True])
def test_a_begun_wait_keeps_its_name_after_a_race(converse, has_committed):
    async def as_released(job):
        await job.step("fast", list)
        with suppress(ZeroDivisionError):
            await job.step("slow", lambda: 1 / has_committed)

    async def race(job):
        slow = asyncio.create_task(job.step("slow", asyncio.Event().wait))
        await first(slow, job.step("fast", list), cancels=True)
        await asyncio.wait([slow])

    async def answer(job):
        await runs.pop(0)(job)
        return await job.wait_for("ok")

    runs = [as_released, race]
    assert converse(answer, "ok") == 1


def test_several_waits_can_all_be_awaited(root, alice, ns, converse, monkeypatch):
    sizes = []

    def node(path, body, forward):
        if b'"WAIT ' in body:
            sizes.append(body.count(b" NAME "))
        return forward()

    async def in_tasks(job):
        return await asyncio.gather(*map(job.wait_for, "xyx"), job.sleep(0), job.sleep(0))

    async def in_other_forms(job):
        settled = await asyncio.gather(*map(job.wait_for, "xyx"), return_exceptions=True)
        try:
            async with asyncio.TaskGroup() as tasks:
                grouped = [tasks.create_task(job.wait_for(name)) for name in "xy"]
        finally:
            await asyncio.to_thread(root.sql, "SELECT 1")
        return [*settled, *(each.result() for each in grouped)]

    def in_threads(job):
        with ThreadPoolExecutor(3) as threads:
            job.write(REPLY, ["".join(threads.map(job.wait_for, "xyz"))])

    assert converse(in_other_forms, *"yxxyx") == [2, 1, 3, 5, 4]
    with proxy(node) as url:
        monkeypatch.setenv("DUET_URL", url)
        assert converse(in_tasks, *"yxx") == [2, 1, 3, None, None]
    # One statement fixes all deadlines, so the sleeps do not add up.
    assert sizes[0] == 5

    alice.sql(ASK, ["a"])
    for name in "zxy":
        assert alice.signal("questions", "a", name, name) == 1
        root.worker("questions", "agent", in_threads).run_until_idle()
    assert answers(alice) == ["xyz"]


def test_a_user_sees_the_state_of_their_jobs(root, alice, ns):
    def states(key):
        return [job.state for job in alice.jobs("questions", key)]

    def answer(job):
        running.extend(states(job.key))
        if job.key == "waits":
            job.sleep(DAY)
        if error := {"fails": Reject("secret"), "pauses": RetryLater(3600)}.get(job.key):
            raise error

    async def of_a_service():
        async with AsyncClient(namespace=ns) as db:
            return [await db.jobs("questions", "waits", user=user) for user in ["alice", "root"]]

    keys, running = ["waits", "fails", "pauses", "ends"], []
    alice.batch((ASK, [key]) for key in keys)
    assert states("waits") == ["queued"]
    root.worker("questions", "agent", answer).run_until_idle()
    assert running == ["running"] * 4
    assert [states(key) for key in keys] == [["waiting"], ["failed"], ["queued"], []]
    [row_key] = alice.sql("SELECT id FROM messages WHERE chat_id = 'waits'")
    assert alice.jobs("questions", "waits") == [JobStatus("agent", 0, 0, "waiting", row_key)]
    [job], of_another_user = asyncio.run(of_a_service())
    assert (job.state, of_another_user) == ("waiting", [])
