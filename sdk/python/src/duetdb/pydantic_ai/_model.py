"""Runs each call of the model as a step, and streams it to the page."""

import asyncio
import re
import time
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
    ToolReturnPart,
)
from pydantic_ai.models import Model, ModelRequestContext
from pydantic_ai.result import AgentStream
from pydantic_ai.ui.vercel_ai import VercelAIAdapter, VercelAIEventStream

from .._chunks import to_chunk
from .._errors import Cancelled
from .._json import dumps, join_surrogates, loads
from .._parts import ChatMessage, Part
from ._answer import Answer, revised, with_usage
from ._notes import note
from ._output import with_call, with_text, without_draft, without_input
from ._refusals import Requests, is_openai, models_of
from ._usage import Usage, request_size, usage_of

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
        # It can also have the call's `usage`, and the `remedies` that its request has needed.
        self._outcome: dict[str, Any] = {}
        # The latest request and stream of this turn, unless the turn is stored or a hook skips it.
        self._request: ModelRequestContext | None = None
        self._request_characters = 0
        self._received: Callable[[], ModelResponse | None] = lambda: None
        self.requests = Requests()
        #: True if the agent has validators for its output.
        self.is_validated = False
        #: True if the user must see no output before the agent has checked it.
        self.holds_drafts = False

    async def turn(self, open_stream: OpenStream) -> tuple[str, list[ToolCallPart]]:
        """Calls the model unless the turn is stored. Returns the turn's random id and its calls."""
        self._outcome, self._request, self._received = {}, None, lambda: None
        self._outcome = await self._answer.job.step("model", partial(self._stream, open_stream))
        self._answer.message, self._answer.has_stored_draft = self._show(self._outcome), False
        self.requests.remedies = self._outcome.get("remedies", {})
        response = _response(self._outcome) if "response" in self._outcome else ModelResponse([])
        self._answer.cut_by = _cut_by(response)
        return str(self._outcome["id"]), response.tool_calls

    def prepare(self, request: ModelRequestContext, run_id: str | None) -> None:
        """Changes the messages of a request that is about to be sent."""
        request.messages = self.requests.prepare(request, run_id)
        self._request = request
        self._request_characters = request_size(request.messages, request.model_request_parameters)

    def note_result(self, result: ToolReturnPart) -> None:
        """Removes the draft in a call of an output tool that has refused it."""
        calls = _response(self._outcome).tool_calls if "response" in self._outcome else []
        outputs = [it.tool_call_id for it in calls if it.tool_kind == "output"]
        if result.outcome != "success" and result.tool_call_id in outputs:
            self._answer.message = without_input(self._answer.message, result.tool_call_id)

    def show_output(self, output: object, call_id: str | None) -> None:
        """Puts the output of the run into the last turn. `call_id` names an output tool's call."""
        answer, outcome = self._answer, self._outcome
        response = _response(outcome) if "response" in outcome else ModelResponse([])
        if call_id:
            given = self._hidden_inputs(outcome).get(call_id)
            answer.message = with_call(answer.message, output, call_id, given)
            return
        if self.holds_drafts and not response.tool_calls:
            parts = answer.message["parts"]
            start = max(at for at, part in enumerate(parts) if part["type"] == "step-start")
            answer.message = answer.message | {"parts": parts[: start + 1] + _parts(outcome)}
        answer.message = with_text(answer.message, output, self.is_validated)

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
        answer.check_stop()
        await answer.announce_call()
        began = time.monotonic()
        async with aclosing(self._chunks(open_stream)) as chunks:
            into, columns = answer.tables["tokens"], answer.columns
            streamed = await job.stream(chunks, into, columns=columns, message=answer.message)
        # Before an answer has a row, a page may not know that its cancel has missed the job.
        is_marked = job.user is None and not job.cancelled and await answer.is_stopped()
        if is_marked or (job.cancelled and not self._outcome):
            answer.message = streamed
            answer.count_at_finish(self._usage(is_stopped=not self._outcome))
            raise Cancelled("the job was cancelled within a call of the model")
        outcome: dict[str, Any] = self._outcome | {
            "id": uuid4().hex,
            "usage": self._usage(is_stopped=False),
        }
        if self.requests.remedies:
            outcome["remedies"] = self.requests.remedies
        await answer.report(usage := outcome["usage"])
        # A hook can skip the request, or refuse its response.
        model, error = (
            usage[-1]["model"] if usage else "",
            "ModelRetry" if "retry" in outcome else None,
        )
        job.note(note(began, model=model, usage=usage, error=error))
        answer.write(self._show(outcome))
        return outcome

    def _usage(self, *, is_stopped: bool) -> list[Usage]:
        if self._request is None:
            return []
        name = models_of(self._request.model)[0].model_name
        return usage_of(name, self._request_characters, self._received(), is_stopped=is_stopped)

    async def _chunks(self, open_stream: OpenStream) -> AsyncGenerator[Part, None]:
        # The adapter's `transform_stream` would reduce an error to its text.
        adapter = VercelAIEventStream[Any, Any](sdk_version=7)
        yield {"type": "start-step"}
        async with aclosing(self._events(open_stream)) as events:
            async for event in events:
                if event.event_kind == "model_response_rejected":
                    yield {"type": "reset-step"}
                    continue
                async for each in adapter.handle_event(event):
                    chunk = to_chunk(each)
                    if not (self.holds_drafts and chunk["type"].startswith(("text-", "tool-"))):
                        yield chunk

    async def _events(self, open_stream: OpenStream) -> AsyncGenerator[AgentStreamEvent, None]:
        # The reader of this generator awaits nothing else, so the timeout always strikes in here.
        stall = asyncio.timeout(self._stall_seconds)
        try:
            async with stall, open_stream() as events:
                # A hook can replace the response, but the provider bills the one that it has sent.
                self._received = lambda: events.response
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
        hidden = self._hidden_inputs(outcome)
        parts = [
            it | {"input": {}} if it.get("toolCallId") in hidden else it for it in _parts(outcome)
        ]
        message = revised(with_usage(self._answer.message, outcome.get("usage", [])))
        message = message | {"parts": [*message["parts"], {"type": "step-start"}, *parts]}
        is_draft = self.holds_drafts and "response" in outcome and not _response(outcome).tool_calls
        return without_draft(message) if is_draft else message

    def _hidden_inputs(self, outcome: dict[str, Any]) -> dict[str, Any]:
        """Returns the drafts in calls of output tools by their ids, if validators check them."""
        calls = _response(outcome).tool_calls if self.is_validated and "response" in outcome else []
        return {it.tool_call_id: it.args_as_dict() for it in calls if it.tool_kind == "output"}


def _parts(outcome: dict[str, Any]) -> list[Part]:
    dumped = VercelAIAdapter.dump_messages([_response(outcome)] if "response" in outcome else [])
    return [to_chunk(part) for each in dumped for part in each.parts]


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


def check_complete(model: Model, response: ModelResponse) -> None:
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


def _assumes_a_finish(model: Model, response: ModelResponse) -> bool:
    """Returns true for Chat Completions, where pydantic-ai takes a missing reason for `stop`."""
    serving = (each for each in models_of(model) if each.system == response.provider_name)
    return any(is_openai(each, "OpenAIChatModel") for each in serving)
