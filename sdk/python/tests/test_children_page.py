"""Runs the Python programs of docs/children.md, with the tables of the example."""

import asyncio
import json
import re
from types import SimpleNamespace

import pytest
from pydantic_ai import Agent
from pydantic_ai.models.function import DeltaToolCall, FunctionModel

from duetdb import AsyncClient, Reject
from duetdb.pydantic_ai import chat_agent
from harness import ASK, REPLY, ROOT, WAIT, answers

PAGE = (ROOT / "docs/children.md").read_text()


@pytest.fixture
def page(root, ns):
    """The names that the page defines. `topics` has the calls of `look_up`."""

    def look_up(topic):
        names["topics"].append(topic)
        if topic == "bad":
            raise Reject("no source")
        return topic.upper()

    names = {"plan": str.split, "look_up": look_up, "summarize": "+".join, "topics": []}
    text = PAGE.replace("desk.", f"{ns}.")
    root.sql(*re.findall(r"```sql duet\n(.*?)```", text, re.DOTALL))
    exec("".join(re.findall(r"```python\n(.*?)```", text, re.DOTALL)), names)
    return SimpleNamespace(**names)


def work(root, page, answer):
    root.worker("questions", "agent", answer).run_until_idle()
    root.worker("tasks", "researcher", page.research).run_until_idle()
    root.worker("questions", "agent", answer).run_until_idle()


def test_the_agent_sums_up_its_researchers(root, alice, page):
    alice.batch((ASK, [question]) for question in ["a b c", "d bad"])
    work(root, page, page.answer)
    assert answers(alice) == ["A+B+C", "The research has failed."]
    assert sorted(page.topics) == ["a", "b", "bad", "c", "d"]


def test_a_parent_goes_on_with_the_successes(root, alice, page):
    def answer(job):
        children = [job.spawn(it, "tasks", "researcher", {"topic": it}) for it in job.key.split()]
        job.write(REPLY, ["+".join(page.successes(job, children))])

    alice.sql(ASK, ["a bad c"])
    work(root, page, answer)
    assert answers(alice) == ["A+C"]


def test_each_call_of_a_tool_has_its_own_children(root, alice, ns, page, monkeypatch):
    calls = [["a", "b"], ["bad"], ["c"]]

    async def stream(messages, _):
        if len(messages) > 1:
            yield "Done."
            return
        for at, topics in enumerate(calls):
            yield {at: DeltaToolCall("investigate", json.dumps({"topics": topics}))}

    async def main():
        agent = Agent(FunctionModel(stream_function=stream), tools=[page.investigate])
        tables = {"messages": "messages", "tokens": "tokens"}
        handler = chat_agent(agent, tables=tables, on_error=lambda error: type(error).__name__)
        async with AsyncClient(namespace=ns) as db, asyncio.timeout(WAIT):
            await db.worker("questions", "agent", handler).run_until_idle()

    monkeypatch.setenv("PYDANTIC_AI_NO_VERSION_CHECK", "1")
    alice.sql(ASK, ["a"])
    for _ in range(len(calls) + 1):
        asyncio.run(main())
        root.worker("tasks", "researcher", page.research).run_until_idle()
    [row] = alice.sql("SELECT * FROM messages WHERE author = 'agent'")
    parts = [part for part in row["ui_message"]["parts"] if "toolCallId" in part]
    shown = [part.get("errorText") or part["output"] for part in parts]
    assert (row["body"], shown) == ("Done.", [["A", "B"], "ChildFailed", ["C"]])
    assert sorted(page.topics) == ["a", "b", "bad", "c"]
