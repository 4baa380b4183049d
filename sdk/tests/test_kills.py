"""Kills workers of all kinds 50 times and the leader 5 times while users ask."""

import sys
from pathlib import Path

from harness import group
from kills import Kills, client_of, run_with_kills

KILLS = Kills(workers=50, leaders=5, lines_max=4)
ASK = "INSERT INTO messages (chat_id, author, body) VALUES ($1, 'user', $2)"
HERE = Path(__file__).parent


def ask(db, stop):
    """Keeps 24 prompts waiting, and follows the answers. Returns all prompts and the last rows."""
    asked, states = [], db.live("messages")
    for rows in states:
        waiting = len(asked) - sum(row["author"] == "agent" for row in rows)
        if stop.is_set() and waiting == 0:
            return asked, rows
        for _ in range(0 if stop.is_set() else 24 - waiting):
            asked.append(f"prompt {len(asked)}")
            db.sql(ASK, [f"chat {len(asked) % 16}", asked[-1]])


def test_every_prompt_has_exactly_one_answer(root, ns):
    # A killed node may take tokens in memory with it. Those of an ordinary table must be complete.
    root.sql(f"""DROP TABLE {ns}.tokens;
                 CREATE STREAM TABLE {ns}.tokens (question TEXT, attempt TEXT, n INT, text TEXT,
                   PRIMARY KEY (question, attempt, n)) WITH (TTL_SECONDS = 3600)""")
    commands = [
        [sys.executable, HERE / "worker.py", ns, "threads"],
        [sys.executable, HERE / "worker.py", ns, "asyncio"],
        ["node", HERE / "worker.js", ns],
    ]
    followed = run_with_kills(root, ns, commands, ask, KILLS)
    for name, (asked, last_rows) in followed.items():
        with client_of(name, ns) as db:
            check(name, db, asked, last_rows)
    counts = group(root, ns)
    print(sum(len(asked) for asked, _ in followed.values()), "prompts:", counts)
    assert counts["redelivered"] >= KILLS.workers // 2, "the kills hit workers during jobs"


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
