"""Commits that travel together. Each test runs with both clients, and in a wake-up."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest
from helpers import Awaited, Response, proxy
from opentelemetry import trace

from duetdb import AsyncClient, Client, NotFound
from duetdb._commits import Commits
from harness import ASK, REPLY, WAIT, answers, group, traceparent, until

SHARED = "/v1/api/sql/commits"
KEYS = ["a", "b", "c", "d"]


@pytest.fixture(params=["threads", "asyncio", "wake-up"])
def work_through(request, ns):
    """Runs an async handler in a worker behind a proxy, until that is idle."""

    async def woken(url, handler):
        async with AsyncClient(url, namespace=ns) as db:
            await db.worker("questions", "agent", handler)._run_for(WAIT)

    async def in_tasks(url, handler):
        async with AsyncClient(url, namespace=ns) as db, asyncio.timeout(WAIT):
            await db.worker("questions", "agent", handler).run_until_idle()

    def work(intercept, handler):
        def blocking(job):
            return asyncio.run(handler(Awaited(job)))

        with proxy(intercept) as url:
            if request.param == "threads":
                with Client(url, namespace=ns) as db:
                    db.worker("questions", "agent", blocking).run_until_idle()
            else:
                asyncio.run((woken if request.param == "wake-up" else in_tasks)(url, handler))

    return work


@pytest.fixture
def together(monkeypatch):
    """Lets the commits with the word "together" arrive in one turn of the loop, one for each key.

    A barrier in the handlers could not do that for threads.
    """
    barrier, attempt = asyncio.Barrier(len(KEYS)), Commits.attempt

    async def after_barrier(commits, node, request, left):
        if b"together" in request.content["content"]:
            async with asyncio.timeout(WAIT):
                if await barrier.wait() == len(KEYS) - 1:
                    # The last one passes a turn before the others.
                    await asyncio.sleep(0)
        return await attempt(commits, node, request, left)

    monkeypatch.setattr(Commits, "attempt", after_barrier)


async def step_and_reply(job):
    await job.step("together", lambda: job.write(REPLY, [f"{job.key} step {job.attempt}"]))
    job.write(f"{REPLY}: together", [f"{job.key} end {job.attempt}"])


def replies(keys):
    return [f"{key} {part} 1" for key in keys for part in ["end", "step"]]


def test_waiting_commits_travel_together(root, alice, ns, work_through, together, spans):
    root.sql(f"""CREATE TOPIC {ns}.log;
                 ALTER TOPIC {ns}.log ADD SOURCE messages ON INSERT WHERE author = 'agent'""")
    paths, jobs, carried = [], {}, {}

    def record(path, body, forward):
        if b"together" in body:
            paths.append(path)
        return forward()

    async def answer(job):
        jobs[job.key] = trace.get_current_span()
        await step_and_reply(job)

    alice.batch((ASK, [key]) for key in KEYS[:2])
    root.batch((ASK, [key]) for key in KEYS[2:])
    work_through(record, answer)
    assert paths == [SHARED] * 2
    assert (answers(alice), answers(root)) == (replies(KEYS[:2]), replies(KEYS[2:]))
    log = root.worker("log", "g", lambda job: carried.update({job.row["body"]: job.traceparent}))
    log.run_until_idle()
    for key, job in jobs.items():
        [step] = [each for each in spans("step together") if each.parent == job.context]
        assert [carried[body] for body in replies([key])] == [traceparent(job), traceparent(step)]


def test_a_failing_or_slow_commit_holds_up_no_other_job(root, alice, work_through, together):
    root.sql("CREATE TABLE locked (id INT PRIMARY KEY, n INT); INSERT INTO locked VALUES (1, 0)")
    writes = {"a": "UPDATE locked SET n = n + 1 WHERE id = 1", "b": "DELETE FROM missing"}
    paths = []

    def record(path, body, forward):
        if b"together" in body:
            paths.append(path)
        return forward()

    async def answer(job):
        sql = writes.get(job.key, "DELETE FROM todos")
        try:
            await job.step("together", lambda: job.write(sql, as_user=False))
            job.write(REPLY, [job.key])
        except NotFound:
            job.write(REPLY, [f"{job.key} failed"])

    alice.batch((ASK, [key]) for key in KEYS)
    with ThreadPoolExecutor(1) as thread:
        with root.transaction() as holder:
            holder.sql("SELECT * FROM locked WHERE id = 1 FOR UPDATE")
            working = thread.submit(work_through, record, answer)
            until(lambda: holder.sql("SELECT 1") and len(answers(alice)) >= 3)
            assert answers(alice) == ["b failed", "c", "d"]
        working.result(WAIT)
    assert (answers(alice), paths) == (["a", "b failed", "c", "d"], [SHARED])
    assert root.sql("SELECT n FROM locked") == [{"n": 1}]


def test_commits_whose_shared_response_is_lost_apply_once(
    root, alice, ns, work_through, together, caplog
):
    shared, repeated = [], []

    def loses(path, body, forward):
        response = forward()
        if path != SHARED:
            if b"together" in body:
                repeated.append((body, response.status))
            return response
        shared.append(body)
        first, second, *_ = response.lines
        # The steps get no response, and that of the acknowledgements ends in its second line.
        return None if len(shared) == 1 else Response(200, response.kind, [first, second[:20]])

    alice.batch((ASK, [key]) for key in KEYS)
    work_through(loses, step_and_reply)
    assert (len(shared), len(repeated)) == (2, 2 * len(KEYS) - 1)
    assert all(body in b"".join(shared) and status == 200 for body, status in repeated)
    assert (answers(alice), group(root, ns)["lag"], caplog.text) == (replies(KEYS), 0, "")


def test_commits_go_singly_if_a_proxy_refuses_the_route(alice, work_through, together):
    paths = []

    def refuses_route(path, body, forward):
        paths.append(path)
        return Response(404, "text/plain", []) if path == SHARED else forward()

    alice.batch((ASK, [key]) for key in KEYS)
    work_through(refuses_route, step_and_reply)
    assert (answers(alice), paths.count(SHARED)) == (replies(KEYS), 1)


def test_a_new_job_does_not_ask_for_its_steps(alice, work_through):
    events = []

    def node(path, body, forward):
        if b"SHOW STEPS" in body:
            events.append("asks")
        return forward()

    async def answer(job):
        plan = await job.step("plan", lambda: events.append("plans") or "plan")
        job.write(REPLY, [f"{plan} {await job.wait_for('approval')} {job.attempt}"])

    alice.sql(ASK, ["a"])
    work_through(node, answer)
    assert alice.signal("questions", "a", "approval", "approved") == 1
    work_through(node, answer)
    assert events == ["plans", "asks"]
    assert answers(alice) == ["plan approved 1"]
