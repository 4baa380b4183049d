import asyncio
import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from contextvars import copy_context
from subprocess import check_output

from helpers import Awaited, dead_letters, one_attempt

from duetdb import text_of
from harness import ASK, REPLY, ROOT, WAIT, answers, shown, until

PAGE = """import { json } from "node:stream/consumers";
    import { currentMessage } from "duetdb";
    console.log(JSON.stringify(currentMessage(await json(process.stdin), "a")));"""
FIRST = [
    {"type": "start", "messageId": "m", "messageMetadata": {"a": {"b": 1}}},
    {"type": "start-step"},
    {"type": "data-taken-back", "data": 1},
    {"type": "reset-step"},
    {"type": "reasoning-start", "id": "r"},
    {"type": "reasoning-delta", "id": "r", "delta": "Hm."},
    {"type": "reasoning-end", "id": "r", "providerMetadata": {"p": {"signature": "s"}}},
    {"type": "tool-input-start", "toolCallId": "c", "toolName": "find"},
    {"type": "tool-input-delta", "toolCallId": "c", "inputTextDelta": "{}"},
    {"type": "tool-input-available", "toolCallId": "c", "toolName": "find", "input": {}},
    {"type": "tool-approval-request", "toolCallId": "c", "approvalId": "ok"},
]
SECOND = [
    {"type": "start-step"},
    {"type": "tool-input-error", "toolCallId": "c", "toolName": "x", "input": 1, "errorText": "no"},
    {"type": "data-state", "id": "d", "data": 1},
    {"type": "data-state", "id": "d", "data": None},
    {"type": "data-note", "data": 1, "transient": True},
    {"type": "text-start", "id": "t"},
    {"type": "text-delta", "id": "t", "delta": "é" * 20_000 + "\ud83d"},
    {"type": "text-delta", "id": "t", "delta": "\ude00"},
    {"type": "text-end", "id": "t"},
    {"type": "finish", "messageMetadata": {"a": {"c": 2}}},
]


def test_a_tool_can_return_rows(root, alice):
    """A page builds the same message as the worker, from these and all other kinds of chunks."""
    messages = []

    def answer(job):
        rows = job.query("SELECT DATE '2027-01-02' AS day, 1.50::numeric(5, 2) AS price")
        result = [
            {"type": "tool-approval-response", "approvalId": "ok", "approved": True},
            {"type": "tool-output-available", "toolCallId": "c", "output": rows},
        ]
        messages.append(job.stream(FIRST + result + SECOND, "tokens", question="a"))
        first = job.stream(FIRST, "kept", question="a")
        messages.append(job.stream(result + SECOND, "kept", question="a", message=first))
        messages.append(job.stream([], "tokens", message=None))

    def on_a_page(table):
        rows = alice.sql(f"SELECT * FROM {table} WHERE question = 'a'")
        node = ["node", "--input-type=module", "--eval", PAGE]
        printed = check_output(node, input=json.dumps(rows).encode(), cwd=ROOT, timeout=WAIT)
        return json.loads(printed), shown(rows)

    root.sql("""CREATE USER TABLE kept (
        question TEXT, attempt TEXT, n INT PRIMARY KEY, text TEXT, chunks TEXT)""")
    alice.sql(ASK, ["a"])
    root.worker("questions", "agent", answer).run_until_idle()
    whole, continued, empty = messages
    assert (continued, empty["parts"], text_of(whole)[-2:]) == (whole, [], "é😀")
    assert whole["parts"][2]["output"] == [{"day": "2027-01-02", "price": "1.50"}]
    assert on_a_page("kept") == (whole, text_of(whole))
    until(lambda: on_a_page("tokens") == (whole, text_of(whole)))


def test_a_stream_of_chunks_fails_at_a_timeout_or_an_error(root, alice, ns, work):
    ends = {
        "error": [{"type": "error", "errorText": "overloaded"}],
        "timeout": [{"type": "abort", "reason": "The agent run timed out."}],
        "failed": [{"type": "finish", "finishReason": "error"}],
        "mixed": ["a string"],
        "aborted": [{"type": "abort"}],
        "unfinished": [],
    }

    async def each_of(chunks):
        for chunk in chunks:
            yield chunk

    async def answer(job):
        delta = {"type": "text-delta", "id": "t", "delta": job.key}
        chunks = [{"type": "text-start", "id": "t"}, delta, *ends[job.key]]
        source = chunks if isinstance(job, Awaited) else each_of(chunks)
        job.write(REPLY, [text_of(await job.stream(source, "tokens"))])

    one_attempt(root, ns)
    alice.batch((ASK, [key]) for key in ends)
    work(answer)
    assert answers(alice) == ["aborted", "unfinished"]
    assert sorted(dead_letters(root)) == ["error", "failed", "mixed", "timeout"]


def test_a_step_that_streams_again_stores_only_its_last_text(root, alice, work):
    def rows(table):
        return alice.sql(f"SELECT * FROM {table}")

    async def stream(job, table, text, *, breaks=False):
        def tokens():
            yield text
            if breaks:
                until(lambda: any(text in row["text"] for row in rows(table)))
                raise ConnectionError

        async def in_a_thread():
            source = tokens()
            while token := await asyncio.to_thread(next, source, None):
                yield token

        return await job.stream(tokens() if isinstance(job, Awaited) else in_a_thread(), table)

    async def step(job, name, function):
        def blocking():
            with ThreadPoolExecutor(1) as thread:
                return thread.submit(copy_context().run, asyncio.run, function()).result()

        return await job.step(name, blocking if isinstance(job, Awaited) else function)

    async def answer(job):
        async def refused():
            await stream(job, table, "A bad answer.")
            raise ValueError

        async def model():
            with suppress(ConnectionError):
                await stream(job, table, "Half an ans", breaks=True)
            return await stream(job, table, "The whole") + await stream(job, table, " answer.")

        for table in ["tokens", "kept"]:
            await stream(job, table, "Well. ")
            with suppress(ValueError):
                await step(job, "model", refused)
            job.write(REPLY, [await step(job, "model", model)])

    root.sql("CREATE USER TABLE kept (question TEXT, attempt TEXT, n INT PRIMARY KEY, text TEXT)")
    alice.sql(ASK, ["a"])
    work(answer)
    assert answers(alice) == ["The whole answer."] * 2
    kept = sorted((row["attempt"], row["n"], row["text"]) for row in rows("kept"))
    texts = [text for attempt, _, text in kept if attempt == kept[-1][0]]
    assert "".join(texts) == "Well. The whole answer."
    until(lambda: shown(rows("tokens")) == "Well. The whole answer.")
