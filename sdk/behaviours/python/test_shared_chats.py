"""Agents in a SHARED table, whose users may be unable to reach each other's jobs."""

import pytest
from agent_mock import Mock
from pydantic_ai import Agent, Tool

from duetdb.pydantic_ai import Decline, chat_agent, tool_call

TABLES = {"messages": "posts", "tokens": "words"}
ASK = "INSERT INTO posts (chat_id, author, body) VALUES ('c', 'user', 'Pay?')"
MARK = "UPDATE posts SET stopped = true WHERE reply_to IS NULL"
PAY = ["pay", {}]


@pytest.fixture(autouse=True)
def question(root, alice, ns):
    root.sql(f"""
        CREATE TABLE posts (id TEXT PRIMARY KEY DEFAULT ULID(), chat_id TEXT, author TEXT,
          body TEXT, reply_to TEXT, error TEXT, stopped BOOLEAN, ui_message JSON, company INT);
        CREATE TABLE words (question TEXT, attempt TEXT, n INT, text TEXT, chunks TEXT,
          company INT, PRIMARY KEY (question, attempt, n));
        GRANT SELECT, INSERT ON posts TO ROLE user;
        ALTER TOPIC {ns}.questions ADD SOURCE posts ON INSERT WHERE author = 'user'
          KEY (chat_id)""")
    alice.sql(ASK)


def paying(turn, pay, *, asks=True):
    tool = Tool(pay, name="pay", requires_approval=asks)
    return chat_agent(Agent(Mock(turn, "Done").model, tools=[tool]), tables=TABLES)


def answer(root):
    return root.sql("SELECT * FROM posts WHERE author = 'agent'")[0]


def approve(root, alice):
    approval = answer(root)["ui_message"]["parts"][-1]["approval"]["id"]
    assert alice.signal("questions", "c", f"approval:{approval}", {"approved": True}) == 1
    return approval


@pytest.mark.parametrize("when", ["approval", "tool", "turn"])
def test_a_stopped_question_runs_no_further_tool(root, alice, run, when):
    paid = []

    def pay():
        paid.append(root.sql(MARK))

    def turn(_):
        root.sql(MARK)
        return [PAY]

    turns = {"approval": [PAY], "tool": [PAY, PAY], "turn": turn}
    run(handler := paying(turns[when], pay, asks=when != "tool"))
    if when == "approval":
        root.sql(MARK)
        approve(root, alice)
        run(handler)
    row = answer(root)
    assert (len(paid), row["stopped"], alice.jobs("questions", "c")) == (when == "tool", True, [])
    state = "output-denied" if when == "approval" else "output-error"
    assert row["ui_message"]["parts"][-1]["state"] == state


def test_an_agent_stores_who_has_approved(root, alice, run):
    paid = []
    run(handler := paying([PAY], lambda: paid.append(tool_call().approved_by)))
    approval = approve(root, alice)
    run(handler)
    assert (paid, answer(root)["ui_message"]["decidedBy"]) == (["alice"], {approval: "alice"})


def test_an_agent_fills_further_columns(root, alice, run):
    def decline(_):
        raise Decline("No")

    options = {"tables": TABLES, "columns": lambda job: {"company": len(job.row["body"])}}
    run(chat_agent(Agent(Mock().model), **options))
    alice.sql(ASK)
    run(chat_agent(decline, **options))
    sql = """SELECT company FROM posts WHERE author = 'agent'
             UNION ALL SELECT DISTINCT company FROM words"""
    assert [row["company"] for row in root.sql(sql)] == [4, 4, 4]


def test_a_request_for_approval_names_its_asker(run):
    messages = []

    async def chunks():
        yield {"type": "tool-input-available", "toolCallId": "p", "toolName": "pay", "input": {}}
        yield {"type": "tool-approval-request", "toolCallId": "p", "approvalId": "a"}

    async def handler(job):
        messages.append(await job.stream(chunks(), "words"))

    run(handler)
    assert [message["askedBy"] for message in messages] == ["alice"]
