import asyncio
import math
import os
import signal
import threading
import time
from contextlib import closing
from queue import Queue

import pytest
from helpers import follower, paused, proxy, within

from duetdb import AsyncClient, Client
from harness import ASK, REPLY, URLS, WAIT, answers, fault, group, running, until, urls_from


@pytest.mark.parametrize("role", ["follower", "leader"])
def test_a_request_leaves_a_hung_node(root, ns, role):
    root.sql("CREATE TABLE t (n INT)")
    node = fault("leader") if role == "leader" else follower()

    async def main():
        async with AsyncClient(urls_from(node), namespace=ns, timeout=60) as db:
            await db.sql("INSERT INTO t VALUES (1)")
            with paused(node), within(15, f"requests leave a {role}"):
                write, read = db.sql("INSERT INTO t VALUES (2)"), db.sql("SELECT min(n) FROM t")
                assert (await asyncio.gather(write, read))[1] == [{"min": 1}]
                assert await db.sql("SELECT n FROM t ORDER BY n") == [{"n": 1}, {"n": 2}]

    asyncio.run(main())


def test_a_slow_request_keeps_its_node():
    paths, probed = [], threading.Event()

    def record(path, body, forward):
        paths.append(path)
        if path.endswith("healthcheck"):
            probed.set()
        return forward()

    async def main(url):
        async with AsyncClient([url, *URLS]) as db:
            slow = asyncio.create_task(db.sql("SELECT pg_sleep(4.5)"))
            assert await asyncio.to_thread(probed.wait, WAIT)
            # This process stalls during a probe, for longer than a node may take to answer it.
            time.sleep(2.2)  # noqa: ASYNC251
            await slow
            await db.sql("SELECT 1")

    with proxy(record) as url:
        asyncio.run(main(url))
    assert paths.count("/v1/api/sql") == 2
    assert paths.count("/v1/api/healthcheck") <= 5


def test_a_stream_leaves_a_hung_node(root, ns):
    node = follower()
    with (
        Client(urls_from(node), namespace=ns) as db,
        Client(urls_from(node)[1:], namespace=ns) as writer,
        closing(db.follow("messages")) as changes,
    ):
        assert next(changes).kind == "ready"
        with paused(node), within(15, "a stream leaves a follower"):
            writer.sql(REPLY, ["a"])
            writer.sql(REPLY, ["b"])
            seen = [next(changes), next(changes)]
    assert [(each.kind, each.row["body"]) for each in seen] == [("insert", "a"), ("insert", "b")]


def test_a_worker_leaves_a_hung_node(root, ns):
    node = follower()
    began, go_on = Queue(), threading.Event()

    def answer(job):
        began.put(job.key)
        assert go_on.wait(WAIT)
        job.write(REPLY, [f"{job.key} {job.attempt}"])

    with (
        Client(urls_from(node), namespace=ns, timeout=60) as db,
        Client(urls_from(node)[1:], namespace=ns) as other,
    ):
        worker = db.worker("questions", "agent", answer, lease_seconds=60, grace_seconds=0)
        with running(worker):
            other.sql(ASK, ["running"])
            assert began.get(timeout=WAIT) == "running"
            with paused(node), within(15, "a worker leaves a follower"):
                # The leader leases it to one of the polls that wait behind the hung node.
                other.sql(ASK, ["polled"])
                go_on.set()
                until(lambda: len(answers(other)) == 2)
        assert answers(other) == ["polled 1", "running 1"]


def test_a_job_outlasts_an_outage(root, alice, ns):
    began, is_down = Queue(), threading.Event()

    def answer(job):
        began.put(job.key)
        assert is_down.wait(WAIT)
        if job.key == "queries":
            job.query("SELECT 1")
        elif job.key == "streams":
            job.stream(["a"], "tokens")
        job.write(REPLY, [f"{job.key} {job.attempt}"])

    keys = ["commits", "queries", "streams"]
    alice.batch((ASK, [key]) for key in keys)
    with Client(namespace=ns, retry_for=0.2) as db:
        options = {"concurrency": 3, "lease_seconds": 4, "grace_seconds": 0}
        with running(db.worker("questions", "agent", answer, **options)):
            assert sorted(began.get(timeout=WAIT) for _ in keys) == keys
            for node in range(len(URLS)):
                fault(f"kill {node}")
            is_down.set()
            # The outage must be longer than the lease.
            time.sleep(4)
            fault("start 0 1 2")
            until(lambda: group(root, ns)["lag"] == 0)
    assert (answers(alice), began.qsize()) == ([f"{key} 1" for key in keys], 0)


@pytest.mark.parametrize(("grace", "signals"), [(0.2, 1), (math.inf, 2)])
def test_a_stop_works_during_an_outage(root, alice, ns, grace, signals):
    both, is_down, end = threading.Barrier(2), threading.Event(), threading.Event()

    def hangs(path, body, forward):
        return forward() if not is_down.is_set() else end.wait(WAIT) and None

    def answer(job):
        both.wait(WAIT)
        is_down.set()
        if job.key == "queries":
            os.kill(os.getpid(), signal.SIGTERM)
            until(worker._worker._stopping.is_set)
            if signals == 2:
                os.kill(os.getpid(), signal.SIGINT)
            job.query("SELECT 1")

    alice.batch((ASK, [key]) for key in ["commits", "queries"])
    with proxy(hangs) as url, Client(url, namespace=ns, timeout=60) as db:
        worker = db.worker("questions", "agent", answer, grace_seconds=grace)
        with within(10, "a stop during an outage"):
            worker.run()
        end.set()
    assert is_down.is_set()


def test_an_endless_grace_time_waits(root, alice, ns):
    def answer(job):
        worker.stop()
        job.query("SELECT pg_sleep(0.3)")
        job.write(REPLY, ["finished"])

    alice.sql(ASK, ["a"])
    worker = root.worker("questions", "agent", answer, concurrency=1, grace_seconds=math.inf)
    worker.run()
    assert answers(alice) == ["finished"]
