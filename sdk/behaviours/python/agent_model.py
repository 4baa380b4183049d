"""Connects pydantic-ai to the local provider."""

from contextlib import asynccontextmanager

from openai import AsyncOpenAI, DefaultAsyncHttpxClient
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

TABLES = {"messages": "messages", "tokens": "tokens"}


@asynccontextmanager
async def local_model(url):
    """Yields a model without retries of its own, so that each fault reaches the worker."""
    http = DefaultAsyncHttpxClient(trust_env=False)
    async with AsyncOpenAI(
        base_url=f"{url}/v1", api_key="none", max_retries=0, http_client=http
    ) as client:
        yield OpenAIChatModel("test", provider=OpenAIProvider(openai_client=client))
