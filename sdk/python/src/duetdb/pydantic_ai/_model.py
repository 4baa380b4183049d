"""Runs each call of the model as a step, and streams it to the page."""

import asyncio
import re
import sys
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, aclosing
from functools import partial
from typing import Any, TypeAlias
from uuid import uuid4

from pydantic_ai.exceptions import ModelRetry, SkipModelRequest
from pydantic_ai.messages import (
    AgentStreamEvent,
    ModelMessagesTypeAdapter,
    ModelResponse,
    ToolCallPart,
)
from pydantic_ai.result import AgentStream
from pydantic_ai.ui.vercel_ai import VercelAIAdapter, VercelAIEventStream

from .._chunks import to_chunk
from .._errors import Cancelled
from .._json import dumps, join_surrogates, loads
from .._parts import ChatMessage, Part
from ._answer import Answer, revised

OpenStream: TypeAlias = Callable[[], AbstractAsyncContextManager[AgentStream[Any, Any]]]

# The AI SDK's names of the reasons for which a provider cuts a response short.
_CUT: dict[str | None, str] = {"length": "length", "content_filter": "content-filter"}
# The providers' own finish reasons that report a failure. Others, such as `eos`, do not.
_FAILED = re.compile("error|abort|cancel|fail|timeout|insufficient", re.IGNORECASE)


class ModelSteps:
    """The calls of the model in one run."""

    def __init__(self, answer: Answer, stall_seconds: float) -> None:
        self._answer = answer
        self._stall_seconds = stall_seconds
        # The `response` of this turn, or the text of the `retry` with which a hook has refused it.
        self._outcome: dict[str, Any] = {}

    async def turn(self, open_stream: OpenStream) -> tuple[str, list[ToolCallPart]]:
        """Calls the model unless the turn is stored. Returns the turn's random id and its calls."""
        self._outcome = {}
        self._outcome = await self._answer.job.step("model", partial(self._stream, open_stream))
        self._answer.message = self._show(self._outcome)
        response = _response(self._outcome) if "response" in self._outcome else ModelResponse([])
        self._answer.cut_by = _cut_by(response)
        return str(self._outcome["id"]), response.tool_calls

    async def request(self, send: Callable[[], Awaitable[ModelResponse]]) -> ModelResponse:
        """Gives the agent the stored outcome of this turn, or notes a new one."""
        if "retry" in self._outcome:
            raise ModelRetry(self._outcome["retry"])
        if "response" in self._outcome:
            return _response(self._outcome)
        try:
            response = await send()
        except SkipModelRequest as skip:
            response = skip.response
        except ModelRetry as retry:
            self._outcome = {"retry": retry.message}
            raise
        [dumped] = ModelMessagesTypeAdapter.dump_python([response], mode="json")
        self._outcome = {"response": _repaired(dumped)}
        return response if self._outcome["response"] == dumped else _response(self._outcome)

    async def _stream(self, open_stream: OpenStream) -> dict[str, Any]:
        answer, job = self._answer, self._answer.job
        async with aclosing(self._chunks(open_stream)) as chunks:
            streamed = await job.stream(chunks, answer.tables["tokens"], message=answer.message)
        if job.cancelled and not self._outcome:
            answer.message = streamed
            raise Cancelled("the job was cancelled within a call of the model")
        answer.write(self._show(self._outcome))
        return self._outcome | {"id": uuid4().hex}

    async def _chunks(self, open_stream: OpenStream) -> AsyncGenerator[Part, None]:
        # The adapter's `transform_stream` would reduce an error to its text.
        adapter = VercelAIEventStream[Any, Any](sdk_version=7)
        yield {"type": "start-step"}
        async with aclosing(self._events(open_stream)) as events:
            async for event in events:
                if event.event_kind == "model_response_rejected":
                    yield {"type": "reset-step"}
                    continue
                async for chunk in adapter.handle_event(event):
                    yield to_chunk(chunk)

    async def _events(self, open_stream: OpenStream) -> AsyncGenerator[AgentStreamEvent, None]:
        # The reader of this generator awaits nothing else, so the timeout always strikes in here.
        stall = asyncio.timeout(self._stall_seconds)
        try:
            async with stall, open_stream() as events:
                async for event in events:
                    if not stall.expired():
                        stall.reschedule(asyncio.get_running_loop().time() + self._stall_seconds)
                    yield event
        except TimeoutError:
            if stall.expired():
                text = f"the model has sent nothing for {self._stall_seconds} s (stall_seconds)"
                raise TimeoutError(text) from None
            raise

    def _show(self, outcome: dict[str, Any]) -> ChatMessage:
        # A hook can change the response after it was streamed.
        responses = [_response(outcome)] if "response" in outcome else []
        dumped = VercelAIAdapter.dump_messages(responses)
        parts = [to_chunk(part) for each in dumped for part in each.parts]
        message = revised(self._answer.message)
        return message | {"parts": [*message["parts"], {"type": "step-start"}, *parts]}


def _repaired(dumped: dict[str, Any]) -> Any:
    """Returns a copy of a response without half characters, in which each call has its own id."""
    response = loads(join_surrogates(dumps(dumped)))
    taken = set()
    for at, part in enumerate(response["parts"]):
        if part["part_kind"] == "tool-call":
            while part["tool_call_id"] in taken:
                part["tool_call_id"] += f"_{at}"
            taken.add(part["tool_call_id"])
    return response


def _response(outcome: dict[str, Any]) -> ModelResponse:
    [response] = ModelMessagesTypeAdapter.validate_python([outcome["response"]])
    assert isinstance(response, ModelResponse)
    return response


def check_complete(model: object, response: ModelResponse) -> None:
    """Raises ConnectionError if a provider's stream has ended before its response did."""
    reason: str | None = response.finish_reason
    if reason in (None, "stop", "tool_call") and _assumes_a_finish(model, response):
        reason = _raw_reason(response)
    # Models without a provider, such as those for tests, give no reason.
    if _FAILED.search(reason) if reason else response.provider_url:
        raise ConnectionError("the model's stream has ended before its answer was complete")


def _raw_reason(response: ModelResponse) -> str:
    return str((response.provider_details or {}).get("finish_reason") or "")


def _cut_by(response: ModelResponse) -> str | None:
    if response.finish_reason is None and _raw_reason(response):
        return "other"
    return _CUT.get(response.finish_reason)


def _assumes_a_finish(model: object, response: ModelResponse) -> bool:
    """Returns true for Chat Completions, where pydantic-ai takes a missing reason for `stop`."""
    if wrapped := getattr(model, "wrapped", None):
        return _assumes_a_finish(wrapped, response)
    if alternatives := getattr(model, "models", None):
        return any(_assumes_a_finish(each, response) for each in alternatives)
    # A program that has such a model has imported this module, which needs a further package.
    openai = sys.modules.get("pydantic_ai.models.openai")
    if openai is None or not isinstance(model, openai.OpenAIChatModel):
        return False
    return bool(model.system == response.provider_name)
