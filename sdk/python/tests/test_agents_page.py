"""Runs the programs of docs/agents.md. cluster-tests/drivers/psycopg runs the one on psycopg."""

import re
import threading
from collections.abc import Iterator
from typing import Any

from duetdb import Client
from harness import ASK, ROOT, group, running, shown, until

PAGE = (ROOT / "docs/agents.md").read_text()
SCHEMA = re.findall(r"```sql duet\n(.*?)```", PAGE, re.DOTALL)[0]
AGENT, APPROVAL, CHAT, _ = re.findall(r"```python\n(.*?)```", PAGE, re.DOTALL)


def run(block: str, **names: object) -> dict[str, Any]:
    """Runs a block in which these names are defined. Returns the names that it has then."""
    scope = {"__name__": "page", **names}
    exec(block, scope)
    return scope


def test_the_agent_books_what_its_user_approves(root: Client, alice: Client) -> None:
    questions = []

    def find_a_trip(question: str) -> str:
        questions.append(question)
        return f"a train to {question}"

    def said(chat: str) -> set[str]:
        sql = "SELECT body FROM desk.messages WHERE author = 'agent' AND chat_id = $1"
        return {row["body"] for row in alice.sql(sql, [chat])}

    def work() -> None:
        root.worker("desk.questions", "agent", answer).run_until_idle()

    root.sql(SCHEMA)
    answer = run(AGENT, find_a_trip=find_a_trip)["answer"]
    alice.sql("""INSERT INTO desk.messages (chat_id, author, body) VALUES
        ('chat-1', 'user', 'Bern'), ('chat-2', 'user', 'Oslo'), ('chat-3', 'user', 'Rome')""")
    work()
    assert said("chat-1") == {"Shall I book a train to Bern?"}

    run(APPROVAL, db=alice)
    assert alice.signal("desk.questions", "chat-2", "approval", False) == 1
    assert alice.cancel("desk.questions", "chat-3") == 1
    assert alice.signal("desk.questions", "chat-3", "approval", True) == 0
    work()
    assert said("chat-1") == {"Shall I book a train to Bern?", "Booked."}
    assert said("chat-2") == {"Shall I book a train to Oslo?", "Nothing was booked."}
    assert said("chat-3") == {"Shall I book a train to Rome?"}
    assert alice.sql("SELECT trip FROM desk.bookings") == [{"trip": "a train to Bern"}]
    assert sorted(questions) == ["Bern", "Oslo", "Rome"]


def test_a_cancelled_answer_keeps_its_text(root: Client, alice: Client, ns: str) -> None:
    ended = threading.Event()

    def model(_: str) -> Iterator[str]:
        yield "So far"
        # With threads, a stream notices the cancel at the next token.
        while not ended.wait(0.05):
            yield ""

    chat = run(CHAT.replace("chat.", f"{ns}."), model=model)["chat"]
    alice.sql(ASK, ["chat-1"])
    with running(root.worker("questions", "agent", chat)):
        try:
            until(lambda: shown(alice.sql("SELECT * FROM tokens")) == "So far")
            assert root.cancel("questions", "chat-1", user="alice") == 1
            until(lambda: group(root, ns)["lag"] == 0)
        finally:
            ended.set()
    answers = alice.sql("SELECT body, stopped FROM messages WHERE author = 'agent'")
    assert answers == [{"body": "So far", "stopped": True}]
