"""Each test runs with both clients. Parents and children share a group, and so a handler."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from helpers import dead_letters

from duetdb import ChildFailed, ChildOutcome, Parent, Reject, WaitTimeout
from harness import ASK, REPLY, WAIT, answers, group, until

OWN = ("questions", "agent")


def test_children_return_their_results_in_order(alice, ns, work):
    seen, results = [], []

    async def answer(job):
        if job.parent:
            assert job.table is None
            seen.append((job.parent, job.user, job.key))
            job.write(REPLY, [job.parent.name])
            return job.payload
        assert await job.join([]) == []
        children = [await job.spawn("echo", *OWN, each) for each in [{"_table": "t"}, "2", None]]
        # The order of a set can differ between runs too.
        results.append(await job.join(children[::-1] if seen else children, timeout=600))
        results.append(await job.join([children[1]] * 2))
        job.write(REPLY, [f"attempt {job.attempt}"])

    alice.sql(ASK, ["a"])
    work(answer, concurrency=1)
    names = ["echo", "echo#2", "echo#3"]
    assert results == [[None, "2", {"_table": "t"}], ["2", "2"]]
    assert seen == [(Parent(f"{ns}.questions", "agent", 0, 0, it), "alice", None) for it in names]
    assert answers(alice) == ["attempt 1", *names]


def test_a_child_is_spawned_once(alice, finish):
    children = []

    async def answer(job):
        if job.parent:
            job.write(REPLY, [f"child of {job.payload}"])
            return job.payload
        children.append(await job.spawn("child", *OWN, job.attempt))
        if job.attempt == 1:
            raise ValueError
        job.write(REPLY, [f"joined {await job.join(children[-1:])}"])

    alice.sql(ASK, ["a"])
    finish(answer)
    assert {child.name for child in children} == {"child"}
    assert answers(alice) == ["child of 1", "joined [1]"]


@pytest.mark.parametrize(
    "limit", ["max_deliveries = 3", "max_deliveries = NULL, dead_letter = NULL"]
)
def test_a_failed_child_fails_the_join(root, alice, ns, work, limit):
    root.sql(f"ALTER CONSUMER GROUP 'agent' ON {ns}.questions WITH ({limit})")
    failures = []

    async def answer(job):
        if job.payload == "slow":
            await job.sleep(3600)
        if job.payload == "bad":
            raise Reject("no source")
        if job.parent:
            return 7
        children = [await job.spawn(each, *OWN, each) for each in ["good", "slow", "bad"]]
        job.write(REPLY, ["discarded"])
        try:
            await job.join(children)
        except ChildFailed as failure:
            failures.append(failure)
            raise

    alice.sql(ASK, ["a"])
    work(answer, concurrency=1)
    [failure] = failures
    assert (failure.child, failure.state, failure.error) == ("bad", "failed", "Reject: no source")
    assert str(failure) == "the child 'bad' has failed: Reject: no source"
    assert failure.outcomes == [
        ChildOutcome("good", "done", 7, None),
        ChildOutcome("slow", "running", None, None),
        ChildOutcome("bad", "failed", None, "Reject: no source"),
    ]
    assert [job.state for job in alice.jobs("questions", "a")] == ["failed"]
    assert (answers(alice), group(root, ns)["lag"]) == ([], 1)


def test_a_join_times_out(root, alice, ns, work):
    root.sql(f"CREATE TOPIC {ns}.tasks; CREATE CONSUMER GROUP 'helper' ON {ns}.tasks")

    async def answer(job):
        child = await job.spawn("child", "tasks", "helper", None)
        with pytest.raises(WaitTimeout):
            await job.join([child], timeout=0.05)
        await job.step("late", lambda: job.write(REPLY, ["late"]))
        job.write(REPLY, await job.join([child]))

    alice.sql(ASK, ["a"])
    assert until(lambda: work(answer) or answers(alice)) == ["late"]
    root.worker("tasks", "helper", lambda _: "result").run_until_idle()
    work(answer)
    assert answers(alice) == ["late", "result"]


def test_a_cancel_reaches_all_descendants(root, alice, ns, work):
    root.sql(f"CREATE TOPIC {ns}.tasks; CREATE CONSUMER GROUP 'helper' ON {ns}.tasks")
    began, ran = threading.Event(), []

    async def answer(job):
        if job.payload == "grandchild":
            began.set()
            await asyncio.to_thread(until, lambda: job.cancelled)
            return job.write(REPLY, ["stopped"])
        await job.spawn("queued", "tasks", "helper", None)
        await job.join([await job.spawn("next", *OWN, "grandchild" if job.parent else "child")])
        job.write(REPLY, ["joined"])

    alice.sql(ASK, ["a"])
    with ThreadPoolExecutor(1) as thread:
        working = thread.submit(work, answer, concurrency=1)
        assert began.wait(WAIT)
        assert alice.cancel("questions", "a") == 1
        working.result(WAIT)
    root.worker("tasks", "helper", ran.append).run_until_idle()
    assert (answers(alice), ran, group(root, ns)["lag"]) == (["stopped"], [], 0)
    assert dead_letters(root) == {}


def test_only_the_result_of_a_child_is_serialised(alice, finish):
    results = {"object": object(), "large": "é" * 2**19, "largest": "x" * (2**20 - 2)}
    calls, errors = [], {}

    async def answer(job):
        if job.parent:
            calls.append(job.payload)
            job.write(REPLY, [job.payload])
            return results[job.payload]
        for name, result in results.items():
            try:
                assert await job.join([await job.spawn(name, *OWN, name)]) == [result]
            except ChildFailed as failure:
                errors[name] = failure.error
        job.write(REPLY, ["parent"])
        return object()

    alice.sql(ASK, ["a"])
    finish(answer)
    assert (calls, answers(alice)) == (list(results), ["largest", "parent"])
    assert "is not JSON" in errors["object"]
    assert "the limit is 1048576" in errors["large"]
