"""Kills workers and leaders during jobs that spawn and join 150 children.

Each child inserts a row with a random id, and returns that id. Its parent stores all results.
"""

import sys
import threading
from pathlib import Path

import pytest

from duetdb import Client
from harness import ASK
from kills import Kills, client_of, run_with_kills

KILLS = {
    "few": Kills(workers=6, leaders=1, lines_max=15),
    "many": Kills(workers=50, leaders=5, lines_max=40),
}
CHILDREN = 150
WORKER = Path(__file__).with_name("child_worker.py")


def ask(db: Client, stop: threading.Event) -> list[str]:
    """Keeps one parent open. Returns the chats of all when the last one has finished."""
    chats: list[str] = []
    for totals in db.live("totals"):
        if len(totals) >= len(chats):
            if chats and stop.is_set():
                break
            chats.append(f"chat {len(chats)}")
            db.sql(ASK, [chats[-1]])
    return chats


@pytest.mark.parametrize("kills", list(KILLS.values()), ids=list(KILLS))
def test_each_child_commits_once(root: Client, ns: str, kills: Kills) -> None:
    root.sql("""CREATE USER TABLE parts (id TEXT PRIMARY KEY, chat_id TEXT, n INT, attempt INT);
        CREATE USER TABLE totals (
            id TEXT PRIMARY KEY DEFAULT ULID(), chat_id TEXT, results TEXT[], attempt INT)""")
    kinds = ["threads", "asyncio"]
    commands = [[sys.executable, WORKER, ns, kind, str(CHILDREN)] for kind in kinds]
    parents, children = [], []
    for user, chats in run_with_kills(root, ns, commands, ask, kills).items():
        with client_of(user, ns) as db:
            totals, parts = db.sql("SELECT * FROM totals"), db.sql("SELECT * FROM parts ORDER BY n")
        assert sorted(total["chat_id"] for total in totals) == sorted(chats)
        for total in totals:
            own = [part for part in parts if part["chat_id"] == total["chat_id"]]
            assert [part["n"] for part in own] == list(range(CHILDREN))
            assert [part["id"] for part in own] == total["results"]
        parents, children = parents + totals, children + parts
    retries = [sum(row["attempt"] - 1 for row in rows) for rows in [parents, children]]
    print(len(parents), "parents; retries of parents and of children:", retries)
    assert sum(retries) >= kills.workers // 2, "the kills hit running jobs"
