"""The example's table `tokens` is in memory."""

import json
import os
import threading
from contextlib import closing
from queue import Queue

import httpx
from helpers import log_in, proxy

from duetdb import Client, LeaseLost
from harness import ASK, REPLY, URLS, WAIT, answers, fault, group, running, shown, until


def last_log_index(token):
    headers = {"Authorization": f"Bearer {token}"}
    cluster = httpx.get(f"{URLS[0]}/v1/api/cluster", headers=headers, timeout=WAIT).json()
    return max(member["last_log_index"] or 0 for member in cluster["members"])


def test_tokens_in_memory_bypass_the_log(root, alice):
    pieces = [f"{n} " for n in range(250)]
    token = log_in("root", os.environ["DUET_PASSWORD"])

    def model():
        for count, piece in enumerate(pieces, 1):
            yield piece
            if count % 10 == 0:
                # So the answer has at least 25 rows, and each is seen before the next exists.
                next(rows for rows in states if shown(rows) == "".join(pieces[:count]))

    with closing(alice.live("tokens")) as states:
        assert next(states) == []
        before = last_log_index(token)
        alice.sql(ASK, ["a"])
        worker = root.worker(
            "questions",
            "agent",
            lambda job: job.write(REPLY, [job.stream(model(), "tokens")]),
            concurrency=1,
        )
        worker.run_until_idle()
        assert 0 < last_log_index(token) - before <= 12
    assert answers(alice) == ["".join(pieces)]


def test_answers_share_requests(root, alice, ns):
    keys = [*"abcdefg", "lost"]
    requests, leases, outcomes = [], {}, Queue()
    in_flight, all_wait = threading.Event(), threading.Barrier(len(keys) + 1)
    is_lost = threading.Event()

    def hold_the_first(path, body, forward):
        if path.endswith("/append"):
            requests.append(json.loads(body)["writes"])
            if len(requests) == 1:
                in_flight.set()
                all_wait.wait(WAIT)
                root.sql(f"ACK {ns}.questions GROUP 'agent' LEASE $1", [leases["lost"]])
                is_lost.set()
        return forward()

    def model(job):
        yield job.key
        assert in_flight.wait(WAIT)
        yield "!"
        all_wait.wait(WAIT)
        assert is_lost.wait(WAIT)

    def answer(job):
        leases[job.key] = job._job._lease.id
        try:
            job.write(REPLY, [job.stream(model(job), "tokens", question=job.key)])
            outcomes.put((job.key, "done"))
        except LeaseLost:
            outcomes.put((job.key, "lost"))

    alice.batch((ASK, [key]) for key in keys)
    with (
        proxy(hold_the_first) as url,
        Client(url, namespace=ns) as db,
        running(db.worker("questions", "agent", answer, lease_seconds=60)),
    ):
        ended = dict(outcomes.get(timeout=WAIT) for _ in keys)
        until(lambda: group(root, ns)["lag"] == 0)
    assert ended == dict.fromkeys(keys[:-1], "done") | {"lost": "lost"}
    assert len(requests) == 2
    # The first request may have failed the lost answer already.
    assert len(requests[1]) >= len(keys) - 1
    assert answers(alice) == [f"{key}!" for key in keys[:-1]]
    for key in keys:
        rows = alice.sql("SELECT * FROM tokens WHERE question = $1", [key])
        assert shown(rows) == ("" if key == "lost" else f"{key}!")


def test_tokens_are_sent_again_after_a_kill(root, alice, ns):
    pieces = Queue()

    def answer(job):
        job.write(REPLY, [job.stream(iter(lambda: pieces.get(timeout=WAIT), None), "tokens")])

    def is_shown(text):
        return until(lambda: shown(alice.sql("SELECT * FROM tokens")) == text)

    alice.sql(ASK, ["a"])
    with running(root.worker("questions", "agent", answer, lease_seconds=60, grace_seconds=0)):
        pieces.put("one ")
        is_shown("one ")
        # Any node that survived would keep the row.
        for node in range(len(URLS)):
            fault(f"kill {node}")
        fault("start 0 1 2")
        assert alice.sql("SELECT * FROM tokens") == []
        pieces.put("two")
        is_shown("one two")
        pieces.put(None)
        until(lambda: answers(alice) == ["one two"])
    assert group(root, ns)["redelivered"] == 0
