"""The handlers of the jobs that the Python SDK of b694e21f has stored.

With the argument `begin`, it only begins its jobs, which is how make.py has stored them. Without
one, it finishes the stored jobs, and then begins and finishes the same jobs again.
"""

import asyncio
import hmac
import json
import sys
import time
from base64 import b64encode
from datetime import datetime

from pydantic_ai import Agent, Tool
from pydantic_ai.models.function import DeltaToolCall, FunctionModel

from duetdb import (
    AsyncClient,
    AsyncJob,
    AsyncWakeHandler,
    ChatMessage,
    Child,
    ChildFailed,
    ChildOutcome,
    Client,
    Error,
    Job,
    JobStatus,
    Parent,
    WakeHandler,
    text_of,
)
from duetdb.pydantic_ai import Tables, ToolCall, chat_agent, tool_call

DAY = 86400
KEY = b"k" * 24
SECRET = f"whsec_{b64encode(KEY).decode()}"
TRIPS = ["join", "race", "both"]
#: The tools that the model calls in each chat, one in each turn.
CHATS = {"approval": ["look_up", "book"], "research": ["research"]}
ASK = "INSERT INTO messages (chat_id, author, body) VALUES ($1, 'user', $1)"
ANSWER = "SELECT body, ui_message FROM messages WHERE chat_id = $1 AND reply_to IS NOT NULL"
REQUEST = "INSERT INTO requests VALUES ($1)"
NOTE = "INSERT INTO notes VALUES ($1)"

#: The work that this process has done, whether or not it has committed.
calls: list[str] = []


def login(user: str) -> dict[str, str]:
    return {"user": user, "password": "correct horse 9", "namespace": "python"}


def note(job: AsyncJob | Job, text: str) -> str:
    calls.append(text)
    job.write(NOTE, [text])
    return text


async def raised(kind, call):
    try:
        await call
    except kind as error:
        return error
    raise AssertionError(f"expected {kind.__name__}")


async def assert_work(alice: AsyncClient, notes: list[str], turns: list[str]) -> None:
    """Asserts that exactly this work has run and committed since the last call."""
    assert sorted(calls) == sorted(notes + turns), calls
    calls.clear()
    rows = await alice.sql("DELETE FROM notes RETURNING text")
    assert sorted(row["text"] for row in rows) == sorted(notes), rows


async def review(job: AsyncJob) -> str:
    assert isinstance(job.parent, Parent)
    assert (job.user, job.parent.group, job.parent.partition) == ("alice", "agent", 0)
    return note(job, f"reviewed {job.payload}")


async def task(job: AsyncJob) -> dict[str, str]:
    city = job.payload["city"]
    if city == "Atlantis":
        raise LookupError("no such city")
    text = await job.step("draft", lambda: note(job, f"draft {city}"))
    if city == "Bonn":
        assert (job.parent.topic, job.parent.name) == ("python.trips", "visit#2")
        [text] = await job.join([await job.spawn("review", "reviews", "agent", text)])
    return {"text": text}


async def join(job: AsyncJob) -> None:
    cities = await job.step("plan", lambda: note(job, "Ulm Bonn").split())
    spawns = [job.spawn("visit", "tasks", "agent", {"city": city}) for city in cities]
    children: list[Child] = await asyncio.gather(*spawns)
    assert [child.name for child in children] == ["visit", "visit#2"]
    lost = await job.spawn("visit", "tasks", "agent", {"city": "Atlantis"})
    failed = await raised(ChildFailed, job.join([lost]))
    outcome: ChildOutcome = failed.outcomes[0]
    assert (failed.child, failed.state, outcome.result) == ("visit#3", "failed", None)
    assert "no such city" in failed.error
    results = await job.join(children, timeout=DAY)
    note(job, ", ".join(result["text"] for result in results))


async def race(job: AsyncJob) -> None:
    order, has_offer = [], asyncio.Event()

    async def offer(name: str) -> None:
        async def work() -> str:
            if name == "slow":
                await has_offer.wait()
            return note(job, name)

        order.append(await job.step("offer", work))
        has_offer.set()

    await asyncio.gather(offer("slow"), offer("fast"))
    # The stored job has raced these waits with `asyncio.wait`.
    members = {name: {"signal": name} for name in ["approval", "change"]}
    members["late"] = {"seconds": DAY}
    while (winner := await job.race("decision", members)).name == "change":
        order.append(await job.step("change", lambda text=winner.value.value: note(job, text)))
    note(job, " ".join([*order, winner.value.value]))


async def both(job: AsyncJob) -> None:
    seat, meal = await asyncio.gather(job.wait_for("seat", timeout=DAY), job.wait_for("meal"))
    note(job, f"{seat} {meal}")


async def trip(job: AsyncJob) -> None:
    await {"join": join, "race": race, "both": both}[job.row["id"]](job)


async def model(messages, _info):
    parts = [part for message in messages for part in message.parts]
    chat = [part.content for part in parts if part.part_kind == "user-prompt"][-1]
    chat = chat if isinstance(chat, str) else chat[0]
    results = [part.content for part in parts if part.part_kind == "tool-return"]
    turn = len(results)
    calls.append(f"{chat} {turn}")
    if turn == len(CHATS[chat]):
        yield ", ".join(results)
    else:
        yield {0: DeltaToolCall(CHATS[chat][turn], '{"city": "Ulm"}', tool_call_id=f"call_{turn}")}


async def look_up(city: str) -> str:
    return note(tool_call().job, f"found {city}")


async def book(city: str) -> str:
    call: ToolCall = tool_call()
    assert call.idempotency_key
    return note(call.job, f"booked {city}")


async def research(city: str) -> str:
    job = tool_call().job
    text = await job.step("outline", lambda: note(job, f"outline {city}"))
    [text] = await job.join([await job.spawn("review", "reviews", "agent", text)], timeout=DAY)
    return text


TABLES: Tables = {"messages": "messages", "tokens": "tokens"}
TOOLS = [look_up, research, Tool(book, requires_approval=True)]
HANDLERS = {
    "trips": trip,
    "tasks": task,
    "reviews": review,
    "questions": chat_agent(
        Agent(FunctionModel(stream_function=model), tools=TOOLS),
        tables=TABLES,
        max_turns=3,
        approval_timeout_seconds=DAY,
    ),
}


async def work(service: AsyncClient, *topics: str) -> None:
    for topic in topics:
        await service.worker(topic, "agent", HANDLERS[topic]).run_until_idle()


async def assert_states(alice: AsyncClient, expected: list[str]) -> None:
    for topic, keys in [("trips", TRIPS), ("questions", CHATS)]:
        for key in keys:
            jobs: list[JobStatus] = await alice.jobs(topic, key)
            assert [job.state for job in jobs] == expected, (key, jobs)


async def begin(service: AsyncClient, alice: AsyncClient) -> None:
    await alice.batch([*((REQUEST, [key]) for key in TRIPS), *((ASK, [key]) for key in CHATS)])
    await work(service, "trips", "tasks", "questions")
    assert await alice.signal("trips", "race", "change", "later") == 1
    assert await alice.signal("trips", "both", "meal", "fish") == 1
    await work(service, "trips")
    notes = ["Ulm Bonn", "draft Ulm", "draft Bonn", "fast", "slow", "later"]
    notes += ["found Ulm", "outline Ulm"]
    await assert_work(alice, notes, ["approval 0", "approval 1", "research 0"])
    await assert_states(alice, ["waiting"])


async def finish(service: AsyncClient, alice: AsyncClient) -> None:
    await assert_states(alice, ["waiting"])
    [answer] = await alice.sql(ANSWER, ["approval"])
    [asked] = [part["approval"] for part in answer["ui_message"]["parts"] if "approval" in part]
    name = f"approval:{asked['id']}"
    assert await alice.signal("questions", "approval", name, {"approved": True}) == 1
    assert await alice.signal("trips", "race", "approval", "yes") == 1
    assert await alice.signal("trips", "both", "seat", 7) == 1
    await work(service, "reviews", "tasks", "trips", "questions")

    notes = ["reviewed draft Bonn", "draft Ulm, reviewed draft Bonn", "fast slow later yes"]
    notes += ["7 fish", "booked Ulm", "reviewed outline Ulm"]
    await assert_work(alice, notes, ["approval 2", "research 1"])
    await assert_states(alice, [])
    for chat, text in [("approval", "found Ulm, booked Ulm"), ("research", "reviewed outline Ulm")]:
        [answer] = await alice.sql(ANSWER, [chat])
        assert answer["body"] == text_of(answer["ui_message"]) == text, answer
    await alice.sql("DELETE FROM requests; DELETE FROM messages")


def wake_up() -> tuple[dict[str, str], bytes]:
    """Returns the headers and the body that a leader sends."""
    body = json.dumps({"type": "duet.wake", "data": {"topic": "python.trips", "group": "agent"}})
    now = str(int(time.time()))
    signature = b64encode(hmac.digest(KEY, f"a.{now}.{body}".encode(), "sha256")).decode()
    headers = {"webhook-id": "a", "webhook-timestamp": now, "webhook-signature": f"v1,{signature}"}
    return headers, body.encode()


async def chunks(service: AsyncClient, alice: AsyncClient) -> None:
    async def parts():
        yield {"type": "text-start", "id": "a"}
        yield {"type": "text-delta", "id": "a", "delta": "Hello"}
        yield {"type": "text-end", "id": "a"}

    async def answer(job: AsyncJob) -> None:
        message: ChatMessage = await job.stream(parts(), "tokens", message=None)
        note(job, text_of(message))

    await alice.sql(REQUEST, ["chunks"])
    wake: AsyncWakeHandler = service.wake_handler(
        "trips", "agent", answer, secret=["whsec_" + "A" * 32, SECRET]
    )
    assert await wake(*wake_up()) == 200
    await assert_work(alice, ["Hello"], [])


async def reasons(_service: AsyncClient, alice: AsyncClient) -> None:
    async with AsyncClient() as db:
        await db.sql("ALTER SYSTEM SET user_statements = 'listed'")
        assert (await raised(Error, alice.sql("SELECT 1"))).reason == "NOT_LISTED"
        await db.sql("ALTER SYSTEM SET user_statements = 'any'")


async def with_asyncio(*phases) -> None:
    async with AsyncClient(**login("worker")) as service, AsyncClient(**login("alice")) as alice:
        for phase in phases:
            await phase(service, alice)


def with_threads(service: Client, alice: Client) -> None:
    def parent(job: Job) -> None:
        assert isinstance(job.timestamp, datetime)
        child = job.spawn("double", "tasks", "agent", [job.partition, job.offset])
        note(job, str(job.join([child], timeout=DAY)))

    alice.sql(REQUEST, ["threads"])
    assert len(service.jobs("trips", "threads", user="alice")) == 1
    [status] = alice.jobs("trips", "threads")
    assert (status.group, status.state, status.row_key["id"]) == ("agent", "queued", "threads")
    wake: WakeHandler = service.wake_handler(
        "trips", "agent", parent, secret=SECRET, max_seconds=120, grace_seconds=30
    )
    headers, body = wake_up()
    assert [wake(headers, body + b" "), wake(headers, body, method="GET")] == [401, 405]
    assert wake(headers, body) == 200
    children = service.worker(
        "tasks", "agent", lambda job: job.payload * 2, stop_between_steps=True
    )
    children.run_until_idle()
    assert wake(headers, body) == 200
    place = [status.partition, status.offset]
    assert alice.sql("SELECT text FROM notes") == [{"text": str([place * 2])}]


if sys.argv[1:] == ["begin"]:
    asyncio.run(with_asyncio(begin))
else:
    asyncio.run(with_asyncio(finish, begin, finish, chunks, reasons))
    with Client(**login("worker")) as service, Client(**login("alice")) as alice:
        with_threads(service, alice)
