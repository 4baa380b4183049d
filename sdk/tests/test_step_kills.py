"""Kills workers and leaders during jobs of ten steps, a sleep and a wait for a signal.

Each step inserts a row with a random id, which is the input of the next step. An eleventh row
commits with the acknowledgement.
"""

import itertools
import sys
import threading
import uuid
from collections import defaultdict
from pathlib import Path
from typing import Any

import pytest

from duetdb import Client
from harness import ASK
from kills import Kills, client_of, run_with_kills

KILLS = {
    "few": Kills(workers=6, leaders=1, lines_max=15),
    "many": Kills(workers=50, leaders=5, lines_max=30),
}
BEFORE_SIGNAL, LAST = 7, 11
OPEN_JOBS = 16
WORKER = Path(__file__).with_name("step_worker.py")


def ask(db: Client, stop: threading.Event) -> dict[str, str]:
    """Keeps some jobs open, and approves them. Returns the value of each chat's signal."""
    chats: list[str] = []
    approvals: dict[str, str] = {}

    def approve(chat: str) -> None:
        if chat not in approvals:
            approvals[chat] = uuid.uuid4().hex
            assert db.signal("questions", chat, "approval", approvals[chat]) == 1

    for rows in db.live("steps", where=f"n = {BEFORE_SIGNAL} OR n = {LAST}"):
        for row in rows:
            approve(row["chat_id"])
        unfinished = len(chats) - len({row["chat_id"] for row in rows if row["n"] == LAST})
        wanted = 0 if stop.is_set() else OPEN_JOBS
        if wanted == unfinished == 0:
            break
        for _ in range(wanted - unfinished):
            chats.append(f"chat {len(chats)}")
            db.sql(ASK, [chats[-1]])
            # These signals must be kept until their jobs wait. The others race with the wait.
            if len(chats) % 3 == 0:
                approve(chats[-1])
    assert approvals.keys() == set(chats)
    return approvals


def check(user: str, approvals: dict[str, str], steps: list[dict[str, Any]]) -> set[int]:
    """Checks the rows of a user's jobs. Returns the workers that left one of them half done."""
    jobs = defaultdict(list)
    for step in steps:
        jobs[step["chat_id"]].append(step)
    assert jobs.keys() == approvals.keys()
    interrupted = set()
    for chat, rows in jobs.items():
        assert [row["n"] for row in rows] == list(range(1, LAST + 1)), rows
        inputs = [chat, *(row["id"] for row in rows[:-1])]
        inputs[BEFORE_SIGNAL] += f" {approvals[chat]} from {user}"
        assert [row["input"] for row in rows] == inputs, rows
        # A wait can change the worker too, but it costs no attempt.
        for row, following in itertools.pairwise(rows):
            if following["attempt"] > row["attempt"] and following["pid"] != row["pid"]:
                interrupted.add(row["pid"])
    return interrupted


@pytest.mark.parametrize("kills", list(KILLS.values()), ids=list(KILLS))
def test_each_step_writes_once(root: Client, ns: str, kills: Kills) -> None:
    root.sql("""CREATE USER TABLE steps (
        id TEXT PRIMARY KEY, chat_id TEXT, n INT, input TEXT, attempt INT, pid INT)""")
    root.sql(f"ALTER CONSUMER GROUP 'agent' ON {ns}.questions WITH (user_signals = true)")
    commands = [[sys.executable, WORKER, ns, kind] for kind in ["threads", "asyncio"]]
    asked = run_with_kills(root, ns, commands, ask, kills)
    interrupted = set()
    for user, approvals in asked.items():
        with client_of(user, ns) as db:
            interrupted |= check(user, approvals, db.sql("SELECT * FROM steps ORDER BY n"))
    print(sum(map(len, asked.values())), "jobs;", len(interrupted), "workers left one half done")
    assert len(interrupted) >= kills.workers // 2, "the kills hit jobs between their steps"
