"""Puts each fault at each point of a conversation with two tools and an approval.

DUET_TEST_SEED selects another sample, and DUET_TEST_LARGE=1 runs all cases.
"""

import json
import os
import random
import re
import signal
import sys
import uuid
from contextlib import ExitStack
from pathlib import Path
from subprocess import PIPE, Popen

import pytest

from duetdb import Client, text_of
from harness import PASSWORD, ROOT, fault, group, until

HERE = Path(__file__).parent
POINTS = ["model0", "lookup", "model1", "approval", "pay", "model2"]
OF_SERVICES = ["429", "503", "cut", "stall"]
# A job that waits for an approval calls no service.
CASES = [
    (kind, point)
    for kind in [*OF_SERVICES, "stop", "worker", "leader"]
    for point in POINTS
    if not (point == "approval" and kind in OF_SERVICES)
]
SAMPLED = 3 if "DUET_TEST_FULL" in os.environ else 1
if os.environ.get("DUET_TEST_LARGE") != "1":
    CASES = random.Random(os.environ.get("DUET_TEST_SEED", "0")).sample(CASES, SAMPLED)


@pytest.fixture(scope="module")
def ns():
    return f"t{uuid.uuid4().hex[:8]}"


@pytest.fixture(scope="module")
def root(ns):
    """A client for `root`. The example's policies apply to the user `ns`."""
    with Client(namespace=ns) as client:
        client.sql(re.sub(r"\bchat\b", ns, (ROOT / "examples/chat/schema.sql").read_text()))
        client.sql(f"""ALTER CONSUMER GROUP 'agent' ON {ns}.questions WITH (backoff_ms = 1);
                       CREATE USER {ns} WITH PASSWORD '{PASSWORD}'""")
        yield client


@pytest.fixture(scope="module")
def kill_worker(root, ns, llm):
    """Runs a worker, and yields a function that kills it. Another one then starts."""
    command = [sys.executable, HERE / "agent_worker.py", llm.url, ns]
    variables = os.environ | {"PYTHONPATH": f"{ROOT}/sdk/python/src:{ROOT}/sdk"}
    with Popen(command, stdout=PIPE, env=variables) as parent:
        workers = [int(parent.stdout.readline())]

        def kill():
            os.kill(workers[-1], signal.SIGKILL)
            workers.append(int(parent.stdout.readline()))

        yield kill
        assert parent.poll() is None
        parent.kill()
        os.kill(workers[-1], signal.SIGKILL)


@pytest.fixture(scope="module")
def page(root, ns):
    """Yields a function that runs a command of page.js."""
    command = ["node", HERE / "page.js", ns, PASSWORD]
    with Popen(command, stdin=PIPE, stdout=PIPE, text=True) as process:

        def run(*words):
            print(json.dumps(words), file=process.stdin, flush=True)
            return json.loads(process.stdout.readline())

        yield run


def settled(page, count, holds=lambda _: True):
    """Waits until the page is ready with so many messages, and returns the last one."""

    def messages():
        state = page("state")
        assert "error" not in state
        is_ready = state["status"] == "ready" and len(state["messages"]) == count
        return is_ready and holds(state["messages"][-1]) and state["messages"]

    shown = until(messages)
    assert content(shown) == content(page("reload"))
    return shown[-1]


def content(messages):
    return [(message["role"], message["parts"]) for message in messages]


def states(message):
    return [part["state"] for part in message["parts"] if "toolCallId" in part]


def is_decided(message):
    return not any(state.startswith("approval") for state in states(message))


@pytest.mark.parametrize(("kind", "point"), CASES)
def test_an_agent_survives_each_fault_at_each_point(root, ns, llm, page, kill_worker, kind, point):
    question, is_model = f"pay despite {kind} at {point}", point.startswith("model")
    held = question if is_model else f"{point}: {question}"
    reached = POINTS[: POINTS.index(point) + 1] if kind == "stop" else POINTS
    planned = kind if kind in OF_SERVICES else "stall"
    llm("fault", held, turn=int(point[-1]) if is_model else 0, fault=planned)

    def inject():
        if point != "approval":
            llm("reached", held)
        if kind == "stop":
            page("stop")
        elif kind == "worker":
            kill_worker()
        elif kind == "leader":
            leader = fault(f"kill {fault('leader')}")
            restarts.callback(fault, f"start {leader}")
        if kind == "leader" or (kind == "stop" and not is_model):
            llm("release", held)

    with ExitStack() as restarts:
        page("open", question)
        page("send", question)
        if point in POINTS[:3]:
            inject()
        if "approval" in reached:
            request = settled(page, 2)["parts"][-1]["approval"]
            if point == "approval":
                inject()
            page("approve" if "pay" in reached else "resume", request["id"])
        if point in POINTS[4:]:
            inject()
        answer = settled(page, 2, is_decided)
        page("send", f"thanks {uuid.uuid4()}")
        assert text_of(settled(page, 4)).startswith("You said: thanks")

    # Only an interrupted call is repeated. A change of leader interrupts none.
    expected = reached if kind in ("stop", "leader") else [*reached, point]
    assert llm.turns(question) == sorted(int(each[-1]) for each in expected if "model" in each)
    for tool in ["lookup", "pay"]:
        title = f"{tool}: {question}"
        keys = [each["messages"][0]["key"] for each in llm("requests", title)]
        writes = root.sql("SELECT 1 FROM todos WHERE title = $1", [title], as_user=ns)
        assert len(keys) == expected.count(tool)
        assert len(writes) == len(set(keys)) == reached.count(tool)
    results = ["output-available" for tool in ["lookup", "pay"] if tool in reached]
    assert states(answer) == results + (["output-denied"] if reached[-1] == "approval" else [])
    whole = "Let me look. It costs 100. Paid 100."
    assert whole.startswith(text_of(answer)) if kind == "stop" else text_of(answer) == whole
    assert group(root, ns)["dead_lettered"] == 0
