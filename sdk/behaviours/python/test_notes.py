"""The notes on steps, which the history keeps."""

import json
import re

import pytest
from agent_chat import ask
from agent_mock import Mock
from pydantic_ai import ModelRetry, Tool


def notes(root, ns):
    sql = "SELECT steps FROM system.deliveries WHERE topic_id = $1 ORDER BY delivery_id"
    rows = root.sql(sql, [f"{ns}.questions"])
    return [(step["name"], step.get("note")) for row in rows for step in row["steps"]]


def test_a_step_has_a_note(root, alice, ns, work):
    async def answer(job):
        with pytest.raises(RuntimeError, match="belongs to a step"):
            job.note("outside")
        await job.step("long", lambda: job.note("\0\ud800'" + "é" * 200))
        await job.step("none", lambda: 1)

    ask(alice, "a")
    work(answer)
    assert [note for _, note in notes(root, ns)] == ["\ufffd\ufffd'" + "é" * 96, None]


def test_an_agent_notes_what_each_step_did(root, alice, ns, run):
    class CardDeclinedError(Exception):
        pass

    async def find(number: int):
        if number == 2:
            raise ModelRetry("secret")
        return "secret"

    async def refund():
        raise CardDeclinedError("secret")

    long = "é" * 150
    calls = [["find", {"number": number}] for number in (1, 2, "secret")]
    mock = Mock([*calls, [long, {}], ["secret", {}]], "Done")
    ask(alice, "secret?")
    run(mock.handler(find, Tool(refund, name=long)))
    found = {name: json.loads(note) for name, note in notes(root, ns)}
    assert all(note.pop("ms") >= 0 for note in found.values())
    turn, tool = {"model": "served", "in": 10, "out": 3}, found["tool:call_0_3"]["tool"]
    assert re.fullmatch("é{70,}…", tool)
    assert found == {
        "model": turn,
        "tool:call_0_0": {"tool": "find"},
        "tool:call_0_1": {"tool": "find", "error": "ModelRetry"},
        "tool:call_0_2": {"tool": "find", "error": "InvalidInput"},
        "tool:call_0_3": {"tool": tool, "error": "CardDeclinedError"},
        "tool:call_0_4": {"tool": "", "error": "NoSuchTool"},
        "model#2": turn,
    }
