"""`job.race`, with both clients. A sleep is over at once or lasts a day."""

import asyncio
import json
import math
import os
import signal
import subprocess
import sys
from contextlib import suppress

import pytest
from helpers import dead_letters, proxy, work_async

from duetdb import ChildFailed, Reject, Signal, WaitTimeout
from harness import ASK, REPLY, ROOT, WAIT, answers, group, until

DAY = 86400
OWN = ("questions", "agent")
KILLED = """import os, signal, sys, duetdb
def answer(job):
    print(job.race("approval", {"no": {"signal": "no"}, "ok": {"signal": "ok"}}).name, flush=True)
    os.kill(os.getpid(), signal.SIGKILL)
db = duetdb.Client(namespace=sys.argv[1])
db.worker("questions", "agent", answer, concurrency=1, lease_seconds=2).run()"""


@pytest.fixture
def sent(alice, monkeypatch):
    """The names in each WAIT of the workers of both clients."""
    waits = []

    def node(path, body, forward):
        if b'"WAIT ' in body:
            params = json.loads(body)["params"]
            waits.append([each for each in params if str(each).startswith(("race:", "wait:"))])
        return forward()

    with proxy(node) as url:
        monkeypatch.setenv("DUET_URL", url)
        yield waits


def test_a_race_keeps_its_winner_after_a_kill(alice, ns, sent, finish):
    winners = []

    async def answer(job):
        winner = await job.race("approval", {"no": {"signal": "no"}, "ok": {"signal": "ok"}})
        winners.append((*winner, job.attempt))

    alice.sql(ASK, ["a"])
    assert alice.signal("questions", "a", "ok", 1) == 1
    variables = os.environ | {"PYTHONPATH": f"{ROOT}/sdk/python/src"}
    command = [sys.executable, "-c", KILLED, ns]
    killed = subprocess.run(command, env=variables, capture_output=True, timeout=WAIT, check=False)
    assert (killed.returncode, killed.stdout) == (-signal.SIGKILL, b"ok\n")
    assert alice.signal("questions", "a", "no", 2) == 1
    finish(answer)
    assert winners == [("ok", Signal(1, "alice"), 2)]
    assert sent == [["race:approval/no", "race:approval/ok"]]


def test_a_later_wait_gets_the_signal_of_a_loser(root, alice, ns, sent, work, caplog):
    results = []

    async def approval(job, seconds):
        winner = await job.race("approval", {"late": {"seconds": seconds}, "ok": {"signal": "ok"}})
        # This is work of which the job knows nothing.
        await asyncio.to_thread(root.sql, "SELECT 1")
        return winner

    async def answer(job):
        first = await approval(job, -1)
        pause = await job.wait_for("pause")
        results.append([first, pause, await job.wait_for("ok"), await approval(job, DAY)])

    alice.sql(ASK, ["a"])
    for value, name in enumerate(["ok", "pause", "ok"], 1):
        work(answer)
        assert alice.signal("questions", "a", name, value) == 1
    work(answer)
    assert (results, caplog.messages) == ([[("late", None), 2, 1, ("ok", (3, "alice"))]], [])
    first, second = ([f"race:approval{n}/late", f"race:approval{n}/ok"] for n in ["", "#2"])
    assert sent == [first, ["wait:pause"], ["wait:pause"], ["wait:ok"], second, second]


async def say(job, text):
    await job.step("say", lambda: job.write(REPLY, [text]))


async def ported(job):
    """Races with `job.race`, and then waits for the signal of a loser."""
    members = {"ok": {"signal": "ok"}, "no": {"signal": "no"}, "late": {"seconds": DAY}}
    name, signal = await job.race("approval", members)
    await say(job, "new step")
    job.write(REPLY, [f"{job.key}: {name} {signal and signal.value} {await job.wait_for('ok')}"])


async def leave_a_wait(job):
    """Races without `job.race`, and does not cancel the loser."""

    async def wait(name):
        return await job.wait_for(name)

    start = wait if job.key == "wrapped" else job.wait_for
    tasks = [asyncio.create_task(start(name)) for name in ["ok", "no"]]
    await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    await say(job, "old step")


def send(alice, keys, name, value):
    assert all(alice.signal("questions", key, name, value) for key in keys)


def redrive(root, ns, keys):
    """Checks that the jobs of these keys have become dead letters, and redrives them."""
    errors = dead_letters(root)
    assert {key: "job.race" in error for key, error in errors.items()} == dict.fromkeys(keys, True)
    root.sql(f"REDRIVE {ns}.dead")


def test_a_race_adopts_the_waits_of_a_native_race(alice, run, work):
    async def native(job):
        # The race of "slept" stays open until the code has changed.
        if job.key == "slept" and job.key in begun:
            return await ported(job)
        begun.add(job.key)
        waits = [job.wait_for("no"), job.wait_for("ok", 0 if job.key == "timed out" else None)]
        if job.key != "timed out":
            waits.append(job.sleep(1 if job.key == "slept" else DAY))
        tasks = [asyncio.create_task(each) for each in waits]
        with suppress(WaitTimeout):
            await next(asyncio.as_completed(tasks))
        for task in tasks:
            task.cancel()
        await say(job, "old step")
        await job.wait_for("ok")

    begun = set()
    alice.batch((ASK, [key]) for key in ["decided", "open", "slept", "timed out"])
    send(alice, ["decided"], "no", 1)
    run(native)
    send(alice, ["open"], "no", 2)
    send(alice, ["decided", "open", "timed out"], "ok", 3)
    until(lambda: work(ported) or len(answers(alice)) == 7)
    send(alice, ["slept"], "ok", 3)
    work(ported)
    assert sorted(answers(alice)) == [
        "decided: no 1 3",
        *["new step", "new step", "old step", "old step"],
        "open: no 2 3",
        "slept: late None 3",
        "timed out: late None 3",
    ]


def test_a_leftover_wait_fails_its_job_until_the_repair(root, alice, ns, run):
    async def native(job):
        await leave_a_wait(job)
        with suppress(BaseException if job.key == "caught" else WaitTimeout):
            await job.wait_for("ok")

    keys = ["caught", "plain", "wrapped"]
    alice.batch((ASK, [key]) for key in keys)
    send(alice, keys, "no", 1)
    run(native)
    redrive(root, ns, keys)
    send(alice, keys, "ok", 2)
    run(ported)
    assert sorted(answers(alice)) == sorted([f"{key}: no 1 2" for key in keys] + ["old step"] * 3)


def test_a_leftover_wait_suspends_no_job(root, alice, ns, run):
    async def native(job):
        await leave_a_wait(job)
        if job.key == "slow":
            # The job knows nothing of this work.
            return await asyncio.to_thread(root.sql, "SELECT pg_sleep(0.5)")
        await job.wait_for("next")
        await job.wait_for("ok")

    keys = ["signal taken", "slow"]
    alice.batch((ASK, [key]) for key in keys)
    send(alice, keys, "no", 1)
    run(native)
    for name in ["ok", "next"]:
        send(alice, ["signal taken"], name, 2)
    run(native)
    redrive(root, ns, keys)
    send(alice, ["slow"], "ok", 2)
    run(ported)
    assert sorted(answers(alice)) == sorted([f"{key}: no 1 2" for key in keys] + ["old step"] * 2)


def test_other_work_is_no_reaction_to_a_wait(root, alice, run):
    async def native(job):
        await leave_a_wait(job)
        # Unlike a sleep of 0, this uses a timer in each round of the event loop.
        for _ in range(int(job.key)):
            await asyncio.sleep(1e-9)
        await say(job, "last step")

    keys = [str(rounds) for rounds in range(1, 100, 7)]
    alice.batch((ASK, [key]) for key in keys)
    send(alice, keys, "no", 1)
    run(native)
    errors = dead_letters(root)
    assert all("job.race" in error for error in errors.values())
    assert answers(alice).count("last step") + len(errors) == len(keys)


def test_a_race_takes_children_and_refuses_other_members(root, alice, ns, work):
    results = []

    async def answer(job):
        if job.payload == "bad":
            raise Reject("no source")
        if job.parent:
            return job.payload
        good, bad = [await job.spawn(each, *OWN, each) for each in ["good", "bad"]]
        late = {"late": {"seconds": DAY}}
        step = job.step("never", list)
        for member in [
            step,
            list,
            {},
            {"signal": "a", "seconds": 1},
            {"timeout": 1},
            {"signal": None},
            {"seconds": "1"},
            {"seconds": math.nan},
            {"seconds": math.inf},
            {"children": []},
            {"children": good},
            {"children": ["good"]},
        ]:
            with pytest.raises((TypeError, ValueError), match="member 'wrong'"):
                await job.race("work", {"now": {"seconds": 0}, "wrong": member})
        step.close()
        for name, members in [("work", {}), ("work", [late]), ("work", {1: {}}), (None, late)]:
            with pytest.raises((TypeError, ValueError), match="must"):
                await job.race(name, members)
        winner = await job.race("work", late | {"done": {"children": [good, good]}})
        with pytest.raises(ChildFailed, match="no source"):
            await job.race("work", late | {"done": {"children": [good, bad]}})
        results.append(winner)

    alice.sql(ASK, ["a"])
    work(answer, concurrency=1)
    assert (results, group(root, ns)["lag"]) == ([("done", ["good", "good"])], 0)


def test_a_race_is_one_wait_beside_steps(root, alice, ns):
    seen = []

    async def approval(job):
        await job.race("first", {"now": {"seconds": 0}, "never": {"signal": "never"}})
        members = {"late": {"seconds": DAY}, "ok": {"signal": "ok"}}
        return asyncio.create_task(job.race("approval", members))

    async def begin(job):
        await (await approval(job))

    async def answer(job):
        tasks = [await approval(job), asyncio.create_task(job.step("a", lambda: "step"))]
        seen.append([await each for each in asyncio.as_completed(tasks)])
        await job.wait_for("end")

    alice.sql(ASK, ["a"])
    work_async(ns, begin)
    for name in ["ok", "end"]:
        assert alice.signal("questions", "a", name, 1) == 1
        work_async(ns, answer)
    assert seen == [[("ok", (1, "alice")), "step"]] * 2
