"""The model: that of a server with OpenAI's interface, or the echo if none is configured."""

import os

from pydantic_ai.models import Model

from .echo import echo


def language_model() -> Model:
    base_url = os.environ.get("OPENAI_BASE_URL")
    if not base_url:
        return echo
    # These imports are slow, and the worker restarts after each change.
    from openai import AsyncOpenAI
    from pydantic_ai.models.openai import OpenAIChatModel
    from pydantic_ai.providers.openai import OpenAIProvider

    # The client demands a key even for a server without one. The consumer group does the retries.
    key = os.environ.get("OPENAI_API_KEY") or "none"
    client = AsyncOpenAI(base_url=base_url, api_key=key, max_retries=0)
    name = os.environ.get("OPENAI_MODEL") or "default"
    return OpenAIChatModel(name, provider=OpenAIProvider(openai_client=client))
