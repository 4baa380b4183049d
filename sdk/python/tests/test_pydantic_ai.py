"""The features of pydantic-ai that `chat_agent` must keep, with that library's model for tests."""

import asyncio

import pytest
from pydantic_ai import Agent, Tool
from pydantic_ai.capabilities import AbstractCapability, HandleDeferredToolCalls
from pydantic_ai.exceptions import SkipModelRequest
from pydantic_ai.messages import ModelResponse, TextPart
from pydantic_ai.models.test import TestModel

from duetdb import AsyncClient
from duetdb.pydantic_ai import chat_agent
from harness import ASK, WAIT

TABLES = {"messages": "messages", "tokens": "tokens"}


class Cache(AbstractCapability):
    async def before_model_request(self, ctx, request_context):
        raise SkipModelRequest(ModelResponse([TextPart("cached")], finish_reason="length"))


def deny_first(ctx, requests):
    return requests.build_results(approvals={requests.approvals[0].tool_call_id: False})


def test_the_hooks_and_settings_of_an_agent_apply(alice, ns, monkeypatch):
    def secret():
        return "secret"

    async def main():
        handler = chat_agent(lambda job: agents[job.key], tables=TABLES, on_error=str)
        async with AsyncClient(namespace=ns) as db, asyncio.timeout(WAIT):
            await db.worker("questions", "agent", handler).run_until_idle()

    def outline(row):
        parts = [part for part in row["ui_message"]["parts"] if part["type"] != "step-start"]
        return row["error"] or [part.get("text", part["state"]) for part in parts]

    monkeypatch.setenv("PYDANTIC_AI_NO_VERSION_CHECK", "1")
    model, policy = TestModel(custom_output_text="end"), HandleDeferredToolCalls(deny_first)
    guarded = [Tool(secret, name=name, requires_approval=True) for name in "ab"]
    hidden = [Tool(secret, name=each, ui_visibility=each) for each in ["private", "redacted"]]
    agents = {
        "cached": Agent(model, capabilities=[Cache()]),
        "denied": Agent(model, tools=guarded[:1], capabilities=[policy]),
        "mixed": Agent(model, tools=guarded, capabilities=[policy]),
        "hidden": Agent(model, tools=hidden),
        "structured": Agent(TestModel(), output_type=int),
    }
    alice.batch((ASK, [key]) for key in agents)
    asyncio.run(main())
    rows = alice.sql("SELECT * FROM messages WHERE author = 'agent'")
    assert {row["chat_id"]: outline(row) for row in rows} == {
        "cached": ["cached"],
        "denied": ["output-denied", "end"],
        "mixed": "a hook of the agent must decide all deferred calls of a turn, or none",
        "hidden": ["output-available", "end"],
        "structured": ["output-available"],
    }
    cut = [row["ui_message"]["metadata"] for row in rows if "metadata" in row["ui_message"]]
    assert cut == [{"finishReason": "length"}]
    stored = str([rows, alice.sql("SELECT * FROM tokens")])
    assert ("secret" in stored, "private" in stored) == (False, False)


@pytest.mark.parametrize("option", [{"max_turns": 0}, {"history_messages": 1.5}, {"tables": {}}])
def test_a_wrong_option_is_refused(option):
    with pytest.raises((TypeError, ValueError), match=next(iter(option))):
        chat_agent(Agent(), **{"tables": TABLES} | option)
