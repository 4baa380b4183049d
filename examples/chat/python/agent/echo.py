"""Stands in for a model. It repeats the question, or calls the tool for "todo: …"."""

import asyncio
import json
import re
from collections.abc import AsyncIterator

from pydantic_ai.messages import ModelMessage, RetryPromptPart, ToolReturnPart, UserPromptPart
from pydantic_ai.models.function import AgentInfo, DeltaToolCall, DeltaToolCalls, FunctionModel


def _said(messages: list[ModelMessage]) -> str:
    """Returns the text of the last message, if that is the user's."""
    last = messages[-1].parts[-1]
    content = last.content if isinstance(last, UserPromptPart) else ""
    parts = [content] if isinstance(content, str) else content
    return " ".join(part if isinstance(part, str) else "(an image)" for part in parts)


async def _respond(
    messages: list[ModelMessage], _: AgentInfo
) -> AsyncIterator[str | DeltaToolCalls]:
    last = messages[-1].parts[-1]
    if isinstance(last, ToolReturnPart | RetryPromptPart):
        text = "It is on your list." if last.content == "added" else "I have not added it."
    else:
        said = _said(messages)
        if todo := re.match("todo: *(.+)", said, re.IGNORECASE):
            yield {0: DeltaToolCall("add_todo", json.dumps({"title": todo[1]}))}
            return
        text = f"No model is configured, so I only echo. You wrote: {said[:2000]}"
    for word in re.findall(r"\S+\s*", text):
        await asyncio.sleep(0.05)
        yield word


async def _first_words(messages: list[ModelMessage], _: AgentInfo) -> AsyncIterator[str]:
    yield " ".join(_said(messages).split()[:6])


echo = FunctionModel(stream_function=_respond, model_name="echo")
# Stands in for the model that writes titles.
echo_title = FunctionModel(stream_function=_first_words, model_name="echo")
