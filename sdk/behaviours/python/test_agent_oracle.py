"""Compares `chat_agent` with `agent.run`. docs/reference/chat-agents.md lists what may differ."""

import asyncio
import os
import random
from dataclasses import replace

from agent_chat import answer, ask, calls, respond
from agent_mock import IS_FULL, PNG, Mock, refusal
from agent_model import TABLES
from pydantic import BaseModel
from pydantic_ai import (
    Agent,
    BinaryContent,
    DeferredToolRequests,
    FunctionToolset,
    ModelRetry,
    NativeOutput,
    RunContext,
    TextOutput,
    Tool,
    ToolReturn,
)
from pydantic_ai.capabilities import AbstractCapability, HandleDeferredToolCalls, ProcessHistory
from pydantic_ai.models.fallback import FallbackModel

from duetdb.pydantic_ai import chat_agent

CARD = "4111 1111"
LOOK = [["look", {"item": "tea"}]]


class Card(BaseModel):
    number: str


def look(ctx: RunContext, item: str, count: int = 2):
    """Finds an item."""
    return {"item": item, "count": count, "deps": ctx.deps, "step": ctx.run_step}


def mask(text: str) -> str:
    return text.replace(CARD, "****")


def no_card(text: str) -> str:
    if CARD in text:
        raise ModelRetry("Leave the number out.")
    return text


def again(item: str):
    raise ModelRetry("Try another item.")


def picture(item: str):
    return ToolReturn([item, BinaryContent(PNG, media_type="image/png")], content="Look closely.")


async def delegate(ctx: RunContext, item: str):
    return (await Agent(Mock("Found").model).run(item, usage=ctx.usage)).output


def pay(ctx: RunContext):
    return f"after {ctx.usage.requests} requests with {ctx.usage.total_tokens} tokens"


def shout(messages):
    def louder(part):
        return replace(part, content="WHY?") if part.part_kind == "user-prompt" else part

    return [replace(each, parts=list(map(louder, each.parts))) for each in messages]


class Signing(AbstractCapability):
    async def after_run(self, ctx, *, result):
        return replace(result, output=f"{result.output} Yours, Duet")


class Prefacing(AbstractCapability):
    async def before_node_run(self, ctx, *, node):
        if Agent.is_model_request_node(node):
            [node.request] = shout([node.request])
        return node


def required_once(ctx):
    return {"tool_choice": "required"} if ctx.run_step == 1 else {}


def only_first(ctx, definition):
    return definition if ctx.run_step == 1 else None


def fallback(model):
    return FallbackModel(Mock(refusal(503)).model, model)


# Each case has the model's turns, and the arguments of the agent. The gate always runs the first.
FIXED = {
    "a validator masks": ([f"It is {CARD}."], {"validator": mask}),
    "a validator refuses": ([f"It is {CARD}.", "It is secret."], {"validator": no_card}),
    "a sub-agent before an approval": (
        [[["delegate", {"item": "tea"}]], [["pay", {}]], "Paid"],
        {"tools": [delegate, Tool(pay, requires_approval=True)]},
    ),
}
OTHERS = {
    "instructions": (
        [LOOK, "Done"],
        {"tools": [look], "instructions": lambda ctx: f"Step {ctx.run_step}"},
    ),
    "system_prompt": (
        [LOOK, "Done"],
        {"tools": [look], "system_prompt": ["Be brief.", "Be kind."]},
    ),
    "model_settings": (
        ["Done"],
        {
            "model_settings": {
                "temperature": 0.2,
                "max_tokens": 50,
                "seed": 1,
                "stop_sequences": ["x"],
            }
        },
    ),
    "extra_body": (["Done"], {"model_settings": {"extra_body": {"a": 1}, "openai_user": "alice"}}),
    "settings by step": ([LOOK, "Done"], {"tools": [look], "model_settings": required_once}),
    "prepare": ([LOOK, "Done"], {"tools": [Tool(look, prepare=only_first)]}),
    "toolsets": (
        [[["x_look", {"item": "tea"}]], "Done"],
        {"toolsets": [FunctionToolset([look]).prefixed("x")]},
    ),
    "several calls": ([LOOK * 2, "Done"], {"tools": [Tool(look, strict=True)]}),
    "invalid input": ([[["look", {}]], "Done"], {"tools": [look]}),
    "a tool retries": ([LOOK, "Done"], {"tools": [Tool(again, name="look")]}),
    "a tool's image": ([LOOK, "Done"], {"tools": [Tool(picture, name="look")]}),
    "reasoning": ([{"calls": LOOK, "reasoning_content": "Hm"}, "Done"], {"tools": [look]}),
    "TextOutput": ([f"It is {CARD}."], {"output_type": TextOutput(mask)}),
    "an output function": (["A draft", [["final_result", {"text": "Hi"}]]], {"output_type": mask}),
    "NativeOutput": (
        [f'{{"number":"{CARD}"}}'],
        {
            "output_type": NativeOutput(Card),
            "validator": lambda card: Card(number=mask(card.number)),
        },
    ),
    "ProcessHistory": ([LOOK, "Done"], {"tools": [look], "capabilities": [ProcessHistory(shout)]}),
    "after_run": (["Done"], {"capabilities": [Signing()]}),
    "before_node_run": (["Done"], {"capabilities": [Prefacing()]}),
    "FallbackModel": (["Done"], {"wrap": fallback}),
}


def create(turns, arguments):
    mock, arguments = Mock(*turns), dict(arguments)
    validator, wrap = arguments.pop("validator", None), arguments.pop("wrap", lambda model: model)
    agent = Agent(wrap(mock.model), **arguments)
    if validator:
        agent.output_validator(validator)
    return mock, agent


def without_streaming(mock):
    return [{name: each[name] for name in each if "stream" not in name} for each in mock.requests]


def test_an_agent_does_what_its_library_does(alice, run):
    sample = random.Random(os.environ.get("DUET_TEST_SEED", "0")).sample(sorted(OTHERS), 2)
    cases = FIXED | (OTHERS if IS_FULL else {name: OTHERS[name] for name in sample})
    ours = {name: create(*case) for name, case in cases.items()}
    handler = chat_agent(lambda job: ours[job.key][1], tables=TABLES, deps=lambda job: "deps")
    for name in cases:
        ask(alice, "Why?", name)
    run(handler)
    respond(alice, {"approved": True}, chat="a sub-agent before an approval")
    run(handler)
    approve = HandleDeferredToolCalls(lambda ctx, asked: asked.build_results(approve_all=True))
    for name, case in cases.items():
        mock, agent = create(*case)
        output = asyncio.run(agent.run("Why?", deps="deps", capabilities=[approve])).output
        text = output if isinstance(output, str) else output.model_dump_json()
        assert without_streaming(ours[name][0]) == without_streaming(mock), name
        assert answer(alice, name)["body"] == text, name
    assert CARD not in str([alice.sql("SELECT * FROM messages"), alice.sql("SELECT * FROM tokens")])


def test_an_agent_stores_no_refused_draft(root, alice, ns, run):
    def masked(card: Card):
        return Card(number=mask(card.number))

    turns = [[["final_result", {"number": CARD}]]]
    drafts = [[["final_result", {"text": text}]] for text in [CARD, "Secret"]]
    agents = {
        "masked": create(turns, {"output_type": Card, "validator": masked})[1],
        "refused": create(drafts, {"output_type": no_card})[1],
        "exhausted": create([CARD], {"output_type": Card})[1],
    }
    root.sql(f"ALTER CONSUMER GROUP 'agent' ON {ns}.questions WITH (max_deliveries = 1)")
    for name in agents:
        ask(alice, "Why?", name)
    run(chat_agent(lambda job: agents[job.key], tables=TABLES))
    assert calls(alice, "input", "masked") == [{"number": "****"}]
    assert answer(alice, "exhausted")["error"]
    assert CARD not in str(alice.sql("SELECT * FROM messages"))


def test_an_agent_warns_of_settings_that_cannot_work(alice, run, caplog):
    options = {"retries": 3, "max_tool_concurrency": 2, "output_type": [str, DeferredToolRequests]}
    agents = {"plain": Agent(Mock().model), "odd": Agent(Mock().model, **options)}
    for name in ["plain", "odd", "odd"]:
        ask(alice, "Why?", name)
    run(chat_agent(lambda job: agents[job.key], tables=TABLES))
    named = [record.args[0] for record in caplog.records]
    assert named == ["retries", "max_tool_concurrency", "DeferredToolRequests"]
