"""The models: those of a server with OpenAI's interface, or the echo if none is configured."""

import os

from pydantic_ai.models import Model

from .echo import echo, echo_title


def language_model() -> Model:
    return _served(None) or echo


def title_model() -> Model:
    return _served(os.environ.get("OPENAI_TITLE_MODEL")) or echo_title


def _served(name: str | None) -> Model | None:
    base_url = os.environ.get("OPENAI_BASE_URL")
    if not base_url:
        return None
    # These imports are slow, and the worker restarts after each change.
    from openai import AsyncOpenAI
    from pydantic_ai.models.openai import OpenAIChatModel
    from pydantic_ai.providers.openai import OpenAIProvider

    # The client demands a key even for a server without one. The consumer group does the retries.
    key = os.environ.get("OPENAI_API_KEY") or "none"
    client = AsyncOpenAI(base_url=base_url, api_key=key, max_retries=0)
    name = name or os.environ.get("OPENAI_MODEL") or "default"
    return OpenAIChatModel(name, provider=OpenAIProvider(openai_client=client))
