"""Kills workers of all kinds 50 times and the leader 5 times while users ask."""

import itertools
import os
import random
import signal
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from subprocess import PIPE, Popen

from duetdb import Client
from harness import PASSWORD, ROOT, WAIT, fault, until

WORKER_KILLS, LEADER_KILLS = 50, 5
ASK = "INSERT INTO messages (chat_id, author, body) VALUES ($1, 'user', $2)"
HERE = Path(__file__).parent


def ask(db, stop):
    """Keeps 12 prompts waiting, and follows the answers. Returns all prompts and the last rows."""
    asked, states = [], db.live("messages")
    for rows in states:
        waiting = len(asked) - sum(row["author"] == "agent" for row in rows)
        if stop.is_set() and waiting == 0:
            return asked, rows
        for _ in range(0 if stop.is_set() else 12 - waiting):
            asked.append(f"prompt {len(asked)}")
            db.sql(ASK, [f"chat {len(asked) % 8}", asked[-1]])


def test_every_prompt_has_exactly_one_answer(root, ns):
    options = "dead_letter = NULL, max_deliveries = NULL, backoff_max_ms = 50"
    root.sql(f"ALTER CONSUMER GROUP 'agent' ON {ns}.questions WITH ({options})")
    # A killed node may take tokens in memory with it. Those of an ordinary table must be complete.
    root.sql(f"""DROP TABLE {ns}.tokens;
                 CREATE STREAM TABLE {ns}.tokens (question TEXT, attempt TEXT, n INT, text TEXT,
                   PRIMARY KEY (question, attempt, n)) WITH (TTL_SECONDS = 3600)""")
    users = {}
    for name in ["ann", "bob"]:
        root.sql(f"CREATE USER IF NOT EXISTS {name} WITH PASSWORD '{PASSWORD}'")
        users[name] = Client(user=name, password=PASSWORD, namespace=ns)
    commands = [
        [sys.executable, HERE / "worker.py", ns, "threads"],
        [sys.executable, HERE / "worker.py", ns, "asyncio"],
        ["node", HERE / "worker.js", ns],
    ]
    environment = os.environ | {"PYTHONPATH": str(ROOT / "sdk/python/src")}
    workers = [Popen(command, stdout=PIPE, env=environment) for command in commands]
    stop, threads = threading.Event(), ThreadPoolExecutor()
    try:
        asking = {name: threads.submit(ask, db, stop) for name, db in users.items()}
        for kill, at in zip(range(WORKER_KILLS), itertools.cycle(range(len(workers)))):
            if kill % (WORKER_KILLS // LEADER_KILLS) == 2:
                fault(f"kill {(leader := fault('leader'))}")
            elif kill % (WORKER_KILLS // LEADER_KILLS) == 6:
                fault(f"start {leader}")
            with workers[at] as worker:
                # Skip the steps so far, and kill the worker at one of its next ones.
                assert worker.stdout.read1(), "the worker has ended by itself"
                for _ in range(random.randrange(5)):
                    worker.stdout.readline()
                worker.kill()
            assert worker.returncode == -signal.SIGKILL
            workers[at] = Popen(commands[at], stdout=PIPE, env=environment)
        for worker in workers:
            assert worker.stdout.readline()
        stop.set()
        followed = {name: result.result(WAIT) for name, result in asking.items()}
        sql = "SELECT * FROM system.consumer_groups WHERE topic_id = $1 AND lag = 0"
        [group] = until(lambda: root.sql(sql, [f"{ns}.questions"]))
        for worker in workers:
            worker.terminate()
        assert [worker.wait(WAIT) for worker in workers] == [0, 0, 0]

        for name, (asked, last_rows) in followed.items():
            check(name, users[name], asked, last_rows)
        print(sum(len(asked) for asked, _ in followed.values()), "prompts:", group)
        assert group["redelivered"] >= WORKER_KILLS // 2, "the kills hit workers during jobs"
    finally:
        for worker in workers:
            with worker:
                worker.kill()
        for db in users.values():
            db.close()


def check(name, db, asked, followed):
    rows = db.sql("SELECT * FROM messages ORDER BY id")
    assert sorted(followed, key=lambda row: row["id"]) == rows
    prompts = {row["id"]: row for row in rows if row["author"] == "user"}
    answers = [row for row in rows if row["author"] == "agent"]
    assert sorted(row["body"] for row in prompts.values()) == sorted(asked)
    assert sorted(answer["reply_to"] for answer in answers) == list(prompts)
    streamed = db.sql("""SELECT question, string_agg(text, '' ORDER BY n) AS text FROM tokens
                         GROUP BY question, attempt ORDER BY attempt""")
    latest = {row["question"]: row["text"] for row in streamed}
    for answer in answers:
        assert answer["body"].startswith(f"{prompts[answer['reply_to']]['body']} for {name} by ")
        assert answer["body"] == latest[answer["reply_to"]]
