"""The worker in Python. Each run of a job reads from `deployments` how its chat is answered."""

import asyncio
import sys
from functools import cache

from pydantic_ai import Agent, Tool
from pydantic_ai.models import Model

from duetdb import AsyncClient, AsyncJob
from duetdb.pydantic_ai import chat_agent

KEY = "made-up"
TABLES = {name: name for name in ("messages", "tokens", "summaries")}


@cache
def model_at(provider: str, url: str, name: str) -> Model:
    """Imports a package at its first use, because each import takes seconds."""
    if provider == "anthropic":
        from anthropic import AsyncAnthropic
        from pydantic_ai.models.anthropic import AnthropicModel
        from pydantic_ai.providers.anthropic import AnthropicProvider

        anthropic = AsyncAnthropic(base_url=url, api_key=KEY, max_retries=0)
        return AnthropicModel(name, provider=AnthropicProvider(anthropic_client=anthropic))
    if provider == "google":
        from pydantic_ai.models.google import GoogleModel
        from pydantic_ai.providers.google import GoogleProvider

        return GoogleModel(name, provider=GoogleProvider(base_url=url, api_key=KEY))

    from openai import AsyncOpenAI
    from pydantic_ai.models.openai import OpenAIChatModel, OpenAIResponsesModel
    from pydantic_ai.providers.deepseek import DeepSeekProvider
    from pydantic_ai.providers.openai import OpenAIProvider

    client = AsyncOpenAI(base_url=f"{url}/v1", api_key=KEY, max_retries=0)
    if provider == "deepseek":
        return OpenAIChatModel(name, provider=DeepSeekProvider(openai_client=client))
    kind = OpenAIResponsesModel if provider == "responses" else OpenAIChatModel
    return kind(name, provider=OpenAIProvider(openai_client=client))


async def lookup(item: str) -> dict[str, object]:
    return {"item": item, "price": 100, "currency": "EUR"}


async def download(item: str) -> str:
    return "line of a log\n" * 16_000


async def broken(item: str) -> str:
    raise RuntimeError("the tool is broken")


async def pay(item: str) -> str:
    return "paid"


async def spare(item: str) -> str:
    return "unused"


TOOLS = {
    tool.__name__: Tool(tool, requires_approval=tool is pay)
    for tool in (lookup, download, broken, pay, spare)
}


async def main() -> None:
    async with AsyncClient(namespace=sys.argv[1]) as db:

        async def answer(job: AsyncJob) -> None:
            sql = "SELECT * FROM deployments WHERE chat_id = $1"
            settings = (await db.sql(sql, [job.row["chat_id"]]))[0]["settings"]
            agent = Agent(
                model_at(settings["provider"], settings["url"], settings["model"]),
                instructions=settings["instructions"],
                tools=[TOOLS[name] for name in settings["tools"]],
                model_settings={"max_tokens": settings["maxTokens"]},
            )
            await chat_agent(agent, tables=TABLES, summarize=settings.get("summarize", False))(job)

        # The import of a package blocks the event loop, which then extends no lease.
        worker = db.worker("questions", "agent", answer, lease_seconds=300)
        # The input ends with the test, even if that is killed.
        asyncio.get_running_loop().add_reader(sys.stdin, worker.stop)
        await worker.run()


asyncio.run(main())
