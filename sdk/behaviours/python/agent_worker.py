"""The worker of the fault test. It prints its process id, and starts again when it is killed.

Its tools call the provider as they would a payment service. So the provider also counts their
calls, and has their faults.
"""

import asyncio
import os
import sys

import httpx
from agent_model import TABLES, local_model
from pydantic_ai import Agent, Tool

from duetdb import AsyncClient, RetryLater
from duetdb.pydantic_ai import chat_agent, tool_call
from harness import until

URL, NAMESPACE = sys.argv[1:]


def patience_seconds(job, point):
    """Other faults use a stall to hold a call, which must not time out then."""
    return 4 if f"stall at {point}" in job.row["body"] else 120


async def use_service(tool, item):
    call, what = tool_call(), f"{tool}: {item}"
    call.job.write("INSERT INTO todos (title) VALUES ($1)", [what])
    request = {"messages": [{"role": "user", "content": what, "key": call.idempotency_key}]}
    timeout = patience_seconds(call.job, tool)
    async with httpx.AsyncClient(timeout=timeout, trust_env=False) as service:
        try:
            response = await service.post(f"{URL}/v1/chat/completions", json=request)
        except httpx.ReadTimeout:
            raise RetryLater(0) from None
    if "[DONE]" not in response.text:
        raise RetryLater(0)
    if what.endswith(f"stop at {tool}"):
        # The stop must reach the worker while this tool runs.
        await asyncio.to_thread(until, lambda: call.job.cancelled)


async def lookup(item: str):
    await use_service("lookup", item)
    return {"price": 100}


async def pay(item: str, amount: int):
    await use_service("pay", item)
    return f"paid {amount}"


async def main():
    async with AsyncClient(namespace=NAMESPACE) as db, local_model(URL) as model:
        agent = Agent(model, tools=[lookup, Tool(pay, requires_approval=True)])

        async def answer(job):
            stall_seconds = patience_seconds(job, "model")
            await chat_agent(agent, tables=TABLES, stall_seconds=stall_seconds)(job)

        await db.worker("questions", "agent", answer, lease_seconds=6).run()


# A fork spares each new worker the imports, which take seconds.
while worker := os.fork():
    print(worker, flush=True)
    if not os.WIFSIGNALED(os.wait()[1]):
        sys.exit("the worker has ended by itself")
asyncio.run(main())
