"""`job.race`, with both clients. A sleep is over at once or lasts a day."""

import asyncio
import json
import math
import os
import signal
import subprocess
import sys

import pytest
from helpers import proxy, work_async

from duetdb import ChildFailed, Reject, Signal
from harness import ASK, ROOT, WAIT, group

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
