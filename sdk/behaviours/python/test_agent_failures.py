"""What an agent does at rate limits and after deployments, and how it counts tokens."""

import asyncio
import re
from datetime import UTC, datetime, timedelta
from email.utils import format_datetime
from functools import partial
from typing import Annotated
from unittest.mock import patch

import pytest
from agent_chat import TODO, answer, ask, calls, respond, todos
from agent_mock import USAGE, Mock, event, refusal, stream
from agent_model import TABLES
from helpers import dead_letters
from pydantic import AfterValidator, Field
from pydantic_ai import Agent, ApprovalRequired, RunContext, Tool
from pydantic_ai.models.fallback import FallbackModel

from duetdb._lease import Lease
from duetdb.pydantic_ai import chat_agent, tool_call
from harness import ROOT, group, until


def test_an_agent_waits_as_long_as_a_provider_says(alice, run):
    def limited(status, seconds):
        return refusal(status, headers={"Retry-After": seconds})

    date = format_datetime(datetime.now(UTC) + timedelta(hours=1), usegmt=True)
    cases = {
        "date": ([limited(429, date)], pytest.approx(3_600_000, abs=100_000), False),
        "ms": ([refusal(429, headers={"retry-after-ms": "90500"})], 90_500, False),
        "fraction": ([limited(429, "90.5")], 90_500, False),
        "gemini": ([refusal(429, details=[{"retryDelay": "90.5s"}])], 90_500, False),
        "fallback": ([refusal(400), limited(429, "100"), limited(429, "90")], 90_000, False),
        "overloaded": ([limited(529, "90")], 90_000, True),
        "refused": ([refusal(400), refusal(404)], None, True),
    }
    agents, nacks, nack = {}, {}, Lease._nack
    for name, (responses, *_) in cases.items():
        models = [Mock(each).model for each in responses]
        agents[name] = Agent(FallbackModel(*models) if len(models) > 1 else models[0])
        ask(alice, "Why?", name)

    async def noted(lease, fields):
        nacks[lease.message["key"]] = (fields.get("delay_ms"), fields.get("count_attempt", True))
        await nack(lease, fields)

    with patch.object(Lease, "_nack", noted):
        run(chat_agent(lambda job: agents[job.key], tables=TABLES))
    assert nacks == {name: case[1:] for name, case in cases.items()}
    assert [row["chat_id"] for row in alice.sql("SELECT * FROM messages WHERE error > ''")] == [
        "refused"
    ]


def test_a_write_that_misses_the_schema_can_make_a_dead_letter(root, alice, ns, run):
    keys = {}

    async def add(how: str):
        job = tool_call().job
        keys.setdefault(how, []).append(tool_call().idempotency_key)
        if how == "nested":
            return await job.step("add", lambda: job.write(TODO, [how]))
        return (
            await job.query("SELECT title FROM todos") if how == "query" else job.write(TODO, [how])
        )

    mock = Mock(lambda it: [["add", {"how": it["messages"][0]["content"][:-1]}]], "Done")
    handler = mock.handler(add, dead_letter_on_schema_error=True, on_error=str)
    root.sql("ALTER TABLE todos RENAME COLUMN title TO name")
    for how in ["plain", "nested", "query"]:
        ask(alice, f"{how}?", how)
    run(handler)
    errors = dead_letters(root)
    assert {how: "title" in error for how, error in errors.items()} == {
        "plain": True,
        "nested": True,
    }
    assert all("title" not in str(answer(alice, how)) for how in errors)
    assert (len(mock.requests), answer(alice, "query")["body"]) == (4, "Done")
    root.sql("ALTER TABLE todos RENAME COLUMN name TO title")
    root.sql(f"REDRIVE {ns}.dead")
    until(lambda: run(handler) or group(root, ns)["lag"] == 0)
    assert todos(alice) == ["nested", "plain"]
    assert [(len(keys[how]), len(set(keys[how]))) for how in errors] == [(2, 1)] * 2


def test_a_waiting_call_meets_its_new_input_schema(alice, run):
    def old(amount: Annotated[int, AfterValidator(lambda it: it * 100)]):
        raise AssertionError

    def new(amount: Annotated[int, Field(le=1000), AfterValidator(lambda it: it * 100)], unit="ct"):
        return f"{amount} {unit}"

    mock = Mock([["pay", {"amount": amount}] for amount in [25, 2500, 1]], "Done")
    ask(alice, "Pay?")
    run(mock.handler(Tool(old, name="pay", requires_approval=True)))
    respond(alice, {"approved": True}, {"approved": True}, {"reason": "2500 ct"})
    ask(alice, "Paid?")
    run(mock.handler(Tool(new, name="pay", requires_approval=True)))
    # The first has this answer's results, and the second has them in its history.
    for request in mock.requests[1:]:
        results = {
            it["tool_call_id"]: it["content"] for it in request["messages"] if it["role"] == "tool"
        }
        assert (results["call_0_0"], results["call_0_2"]) == (
            "2500 ct",
            "The call was denied. 2500 ct",
        )
        assert "1000" in results["call_0_1"]


def test_an_agent_reports_the_usage_of_each_call_once(root, alice, ns, run):
    async def delegate(ctx: RunContext):
        await Agent(Mock().model).run("Help", usage=ctx.usage)
        if not ctx.tool_call_approved:
            raise ApprovalRequired
        return ctx.usage.input_tokens

    async def stopped():
        yield event({"content": "x" * 40})
        await asyncio.to_thread(until, lambda: "xxx" in str(alice.sql("SELECT * FROM tokens")))
        await asyncio.to_thread(alice.cancel, "questions", "c")
        await asyncio.Event().wait()

    async def on_usage(usage, job):
        job.write(TODO, [usage["model"]])

    last = iter([refusal(503), stream(stopped())])
    handler = Mock([["delegate", {}]], lambda _: next(last)).handler(delegate, on_usage=on_usage)
    ask(alice, "Why?")
    run(handler)
    respond(alice, {"approved": True})
    until(lambda: run(handler) or answer(alice)["stopped"])
    *finished, estimate = answer(alice)["ui_message"]["usage"]
    assert finished == [USAGE, *[USAGE | {"model": "tool:delegate"}] * 2]
    assert (estimate["estimated"], estimate["outputTokens"], estimate["inputTokens"] > 0) == (
        True,
        10,
        True,
    )
    assert (todos(alice), calls(alice, "output")) == (["served"] * 2 + ["tool:delegate"] * 2, [30])


def capped(root, ns, agent, **options):
    """Returns the manual's handler, with a cap that two calls reach."""
    page = re.sub(r"\b(chat|app)\.", f"{ns}.", (ROOT / "docs/pydantic-ai.md").read_text())
    code = re.findall(r"```python\n(.*?)```", page, re.DOTALL)[1].replace("1000000", "20")
    exec(code, names := {"agent": agent, "chat_agent": partial(chat_agent, **options)})
    root.sql("CREATE USER TABLE usage (month TEXT PRIMARY KEY, tokens BIGINT NOT NULL)")
    return names["answer"]


def test_a_monthly_cap_lets_an_approved_tool_run(root, alice, ns, run):
    async def pay():
        tool_call().job.write(TODO, ["paid"])

    mock = Mock([["unknown", {}]], [["pay", {}]], "Done")
    handler = capped(root, ns, Agent(mock.model, tools=[Tool(pay, requires_approval=True)]))
    ask(alice, "Pay?")
    run(handler)
    respond(alice, {"approved": True})
    run(handler)
    assert (todos(alice), len(mock.requests)) == (["paid"], 2)
    assert answer(alice)["error"] == "You have used this month's tokens."


def test_a_monthly_cap_ends_an_answer_without_a_dead_letter(root, alice, ns, run):
    root.sql((ROOT / "examples/chat/summaries.sql").read_text().replace("chat.", f"{ns}."))
    for _ in range(3):
        ask(alice, "Why?")
    # The third question would begin with a summary.
    options = {"summarize": {"table": "summaries"}, "history_messages": 2}
    run(capped(root, ns, Agent(Mock().model), **options))
    assert answer(alice)["error"] == "You have used this month's tokens."
    assert alice.sql("SELECT tokens FROM usage") == [{"tokens": 26}]
    assert (group(root, ns)["lag"], group(root, ns)["dead_lettered"]) == (0, 0)
