"""Steps beside each other. Only tasks have an order; the other tests also run with threads."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from functools import partial

import pytest
from helpers import Awaited, dead_letters, one_attempt, work_async

from duetdb import AsyncClient
from harness import ASK, REPLY, WAIT, answers, group, until


def start(job, branch):
    """Runs a coroutine beside the handler, in a thread if its job blocks. Returns its future."""
    if not isinstance(job, Awaited):
        return asyncio.create_task(branch)
    loop, thread, has_begun = asyncio.get_running_loop(), ThreadPoolExecutor(1), threading.Event()

    def run():
        has_begun.set()
        # It never suspends, because all methods of its job block.
        try:
            branch.send(None)
        except StopIteration as end:
            return end.value

    future = loop.run_in_executor(thread, run)
    thread.shutdown(wait=False)
    assert has_begun.wait(WAIT)
    return future


def after(job, event, result):
    """Returns the function of a step that ends after an event."""

    def wait():
        assert event.wait(WAIT)
        return result

    return wait if isinstance(job, Awaited) else partial(asyncio.to_thread, wait)


def test_concurrent_steps_return_in_their_stored_order(root, alice, ns):
    seen = []

    async def race(job):
        has_first = threading.Event()
        slow = start(job, job.step("slow", after(job, has_first, 900)))
        fast = start(job, job.step("fast", lambda: 100))
        winner = await next(asyncio.as_completed([slow, fast]))
        has_first.set()
        await asyncio.gather(slow, fast)
        return winner

    async def letters(job):
        has_first = threading.Event()

        async def write(person, look_up):
            name = await job.step(f"name of {person}", look_up)
            letter = await job.step("letter", lambda: f"Dear {name}")
            has_first.set()
            return letter

        ann, bob = write(1, after(job, has_first, "Ann")), write(2, lambda: "Bob")
        return await asyncio.gather(ann, bob)

    async def answer(job):
        if not seen:
            await job.step("a later run does not wait for this step", list)
        seen.append([await race(job), *await letters(job)])
        await job.wait_for("ok")

    alice.sql(ASK, ["a"])
    work_async(ns, answer)
    assert root.signal("questions", "a", "ok", user="alice") == 1
    work_async(ns, answer)
    assert seen == [[100, "Dear Ann", "Dear Bob"]] * 2


def test_a_wait_lets_the_steps_beside_it_run_first(root, alice, ns):
    async def answer(job):
        async def ask():
            await job.step("draft", list)
            await job.query("SELECT 1")
            return await job.step("ask", lambda: job.write(REPLY, ["asked"]) or "!")

        branches = [job.wait_for("first"), ask(), job.wait_for("second")]
        results = await asyncio.gather(*branches)
        job.write(REPLY, ["".join(results)])

    alice.sql(ASK, ["a"])
    for name in ["second", "first"]:
        work_async(ns, answer)
        assert answers(alice) == ["asked"]
        assert root.signal("questions", "a", name, name, user="alice") == 1
    work_async(ns, answer)
    assert answers(alice) == ["asked", "first!second"]


def test_a_wait_that_has_woken_its_job_wins_against_a_new_step(root, alice, ns):
    seen = []

    async def begin(job):
        await job.wait_for("ok")

    async def answer(job):
        calls = [job.wait_for("ok"), job.step("a", lambda: seen.append("step"))]
        tasks = [start(job, call) for call in calls]
        seen.append(await next(asyncio.as_completed(tasks)))
        await asyncio.gather(*tasks)
        await job.wait_for("end")

    alice.sql(ASK, ["a"])
    work_async(ns, begin)
    for name in ["ok", "end"]:
        assert root.signal("questions", "a", name, "signal", user="alice") == 1
        work_async(ns, answer)
    assert seen == ["signal", "step", "signal"]


def test_a_failed_step_lets_its_siblings_commit(alice, finish):
    calls, has_begun, has_failed = [], threading.Event(), threading.Event()

    async def answer(job):
        def healthy():
            calls.append(job.attempt)
            job.write(REPLY, ["once"])
            has_begun.set()
            return after(job, has_failed, None)()

        sibling = start(job, job.step("healthy", healthy))
        assert await asyncio.to_thread(has_begun.wait, WAIT)
        try:
            await job.step("fails at first", lambda: 1 / (job.attempt - 1))
        finally:
            has_failed.set()
        await sibling

    alice.sql(ASK, ["a"])
    finish(answer)
    assert (calls, answers(alice)) == ([1], ["once"])


def test_a_result_that_cannot_be_stored_is_not_generated_again(root, alice, ns, finish):
    results, calls = {"large": "x" * 2**20, "object": object()}, []

    async def answer(job):
        await job.step("make", lambda: calls.append(job.key) or results.pop(job.key, None))

    alice.batch((ASK, [key]) for key in results)
    finish(answer)
    assert sorted(calls) == sorted(dead_letters(root)) == ["large", "object"]

    # A group without a limit and without dead letters must not lose the message.
    root.sql(f"""CLEAR TOPIC {ns}.questions; DROP CONSUMER GROUP 'agent' ON {ns}.questions;
                 CREATE CONSUMER GROUP 'agent' ON {ns}.questions WITH (backoff_ms = 1)""")
    results["kept"] = object()
    alice.sql(ASK, ["kept"])
    finish(answer)
    assert calls[2:] == ["kept", "kept"]


def test_a_job_has_its_offset_and_time(alice, finish):
    seen = []

    async def answer(job):
        seen.append((job.partition, job.offset, job.timestamp))
        if job.attempt == 1:
            raise ValueError

    alice.batch([(ASK, ["a"]), (ASK, ["a"])])
    finish(answer)
    time = seen[0][2]
    assert seen == [(0, offset, time) for offset in [0, 0, 1, 1]]
    assert abs(datetime.now(UTC) - time) < timedelta(seconds=WAIT)


@pytest.mark.parametrize("client", ["threads", "asyncio"])
def test_a_stopping_worker_can_return_a_job_between_steps(root, alice, ns, client):
    calls, workers = [], []

    async def answer(job):
        def call(name):
            calls.append((name, len(workers), job.attempt))
            workers[-1].stop()

        for name in ["first", "second"]:
            with suppress(Exception):
                await job.step(name, partial(call, name))
        job.write(REPLY, ["done"])

    def run(db, handler):
        workers.append(db.worker("questions", "agent", handler, stop_between_steps=True))
        return workers[-1].run()

    async def run_async():
        async with AsyncClient(namespace=ns) as db:
            await run(db, answer)

    def work():
        if client == "threads":
            run(root, lambda job: asyncio.run(answer(Awaited(job))))
        else:
            asyncio.run(run_async())

    one_attempt(root, ns)
    alice.sql(ASK, ["a"])
    until(lambda: work() or group(root, ns)["lag"] == 0)
    assert (calls, answers(alice)) == ([("first", 1, 1), ("second", 2, 1)], ["done"])
