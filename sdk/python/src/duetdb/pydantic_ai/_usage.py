"""The tokens of a call of a model, as an answer stores them."""

import math
from typing import NotRequired, TypedDict

from pydantic_ai.messages import ModelMessage, ModelResponse, SystemPromptPart
from pydantic_ai.models import ModelRequestParameters
from pydantic_ai.usage import RequestUsage, RunUsage

from .._json import dumps
from ._shorten import size

_CHARACTERS_PER_TOKEN = 4


class Usage(TypedDict):
    """An entry of `ui_message["usage"]`. It is the same in TypeScript."""

    #: The name that the provider reports, or `tool:NAME` for the sub-agents of a tool.
    model: str
    inputTokens: int
    outputTokens: int
    #: These are part of the input and of the output.
    cachedInputTokens: NotRequired[int]
    reasoningTokens: NotRequired[int]
    #: True if the call was stopped, or the provider has reported no tokens.
    estimated: NotRequired[bool]


def reported(model: str, tokens: RequestUsage | RunUsage) -> Usage:
    usage = Usage(model=model, inputTokens=tokens.input_tokens, outputTokens=tokens.output_tokens)
    if tokens.cache_read_tokens:
        usage["cachedInputTokens"] = tokens.cache_read_tokens
    if reasoning := tokens.output_reasoning_tokens or tokens.details.get("reasoning_tokens"):
        usage["reasoningTokens"] = reasoning
    return usage


def request_size(messages: list[ModelMessage], parameters: ModelRequestParameters) -> int:
    """Returns the characters of a request, with its instructions and tools."""
    parts = [part for message in messages for part in message.parts]
    texts = [part.content for part in parts if isinstance(part, SystemPromptPart)]
    texts += [part.content for part in parameters.instruction_parts or []]
    for tool in [*parameters.function_tools, *parameters.output_tools]:
        texts += [tool.name, tool.description or "", dumps(tool.parameters_json_schema)]
    return size(messages) + sum(map(len, texts))


def usage_of(
    model: str, characters: int, response: ModelResponse | None, *, is_stopped: bool = False
) -> list[Usage]:
    """Returns the usage of a request of this size, after that of the responses it has rejected."""
    response = response or ModelResponse([])
    attempts = response.failed_attempts or []
    rejected = [reported(each.model_name, each.usage) for each in attempts if each.usage]
    usage = reported(response.model_name or model, response.usage)
    if is_stopped or not response.usage.total_tokens:
        output = math.ceil(size([response]) / _CHARACTERS_PER_TOKEN)
        usage["inputTokens"] = usage["inputTokens"] or math.ceil(characters / _CHARACTERS_PER_TOKEN)
        usage["outputTokens"] = max(usage["outputTokens"], output)
        usage["estimated"] = True
    return [*rejected, usage]
