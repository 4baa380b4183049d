"""Runs each call of a tool as a step, and stores its approval before it runs."""

import asyncio
import logging
import re
import time
from collections import Counter
from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from copy import copy
from dataclasses import dataclass, replace
from hashlib import sha256
from typing import Any, TypeAlias

from pydantic import ConfigDict, TypeAdapter
from pydantic_ai import DeferredToolResults, ToolDenied
from pydantic_ai.exceptions import (
    ApprovalRequired,
    ModelRetry,
    SkipToolExecution,
    ToolFailed,
    ToolFailedError,
    ToolRetryError,
)
from pydantic_ai.messages import FunctionToolResultEvent, ToolCallPart, ToolReturn, ToolReturnPart
from pydantic_ai.ui.vercel_ai import VercelAIEventStream
from pydantic_ai.usage import RunUsage

from .._chunks import to_chunk
from .._errors import (
    Cancelled,
    Error,
    LeaseLost,
    Reject,
    RetryLater,
    WaitTimeout,
    causes,
    is_transient,
)
from .._job import AsyncJob
from .._json import dumps, join_surrogates, loads
from .._parts import ChatMessage, Part
from .._steps import RESULT_MAX_BYTES, Step
from .._writes import Writes
from ._answer import Answer, Stopped, revised
from ._failures import Decline
from ._history import denial
from ._notes import class_of, note
from ._usage import reported

log = logging.getLogger("duetdb")

#: The result of a call's step. It has one of `result`, `retry`, `error` and `needs_approval`,
#: or the `chunks` that show the outcome of a call whose tool has not run. `usage` is what the tool
#: has added to that of the run, as a sub-agent does. `class` is that of the error.
Outcome: TypeAlias = dict[str, Any]
Execute: TypeAlias = Callable[[], Awaitable[Any]]

# A longer reason of a user, or text of an error, is cut.
_TEXT_MAX_CHARACTERS = 4000
_NOT_STORED = "The tool has run, but its result is too large or is not JSON."
# pydantic takes a configuration for a list, but not for a dataclass.
_RESULTS = TypeAdapter(list[ToolReturn[Any]], config=ConfigDict(ser_json_bytes="base64"))
_USAGE = TypeAdapter(RunUsage)
# The SQLSTATEs of a statement that does not fit the schema. 42501 is a missing privilege.
_SCHEMA_STATES = re.compile("42(?!501)...|3F000|23502")


@dataclass(frozen=True)
class ToolCall:
    """The call of a tool that is running."""

    #: Its writes commit with the tool's result. The tool can have steps and waits.
    job: AsyncJob
    #: It is the same whenever this call runs again, and no other call has it.
    idempotency_key: str
    #: The user who has approved the call, if one has.
    approved_by: str | None = None


_current: ContextVar[ToolCall] = ContextVar("duetdb tool call")


def tool_call() -> ToolCall:
    """Returns the job and the idempotency key. Raises RuntimeError outside of a tool."""
    if call := _current.get(None):
        return call
    raise RuntimeError("tool_call() works only in a tool that chat_agent runs")


class ToolSteps:
    """The calls of tools in one run."""

    def __init__(
        self,
        answer: Answer,
        approval_seconds: float,
        explain: Callable[[Exception], str],
        rejects_schema_errors: bool,
    ) -> None:
        self._answer = answer
        self._approval_seconds = approval_seconds
        self._explain = explain
        self._rejects_schema_errors = rejects_schema_errors
        self._usage = RunUsage()
        self._turn_id = ""
        # The names of this turn's calls by their ids. Another turn can use the same ids.
        self._names: dict[str, str] = {}
        self._uses: Counter[str] = Counter()
        # The latest outcomes of this turn's calls, and the user's decisions, by the same ids.
        self._outcomes: dict[str, Outcome] = {}
        self._decisions: dict[str, bool | ToolDenied] = {}

    async def begin_turn(self, turn_id: str, calls: list[ToolCallPart], usage: RunUsage) -> None:
        """Restores the outcomes and the requests that earlier runs have stored for a turn.

        They come before the agent's own checks, which can depend on data or code that has changed.
        """
        self._turn_id, self._names, self._outcomes, self._decisions = turn_id, {}, {}, {}
        self._usage = usage
        by_id = {call.tool_call_id: call for call in calls}
        asked = [by_id[each] for each in self._stored(f"ask:{turn_id}") or []]
        for call in calls:
            # The tool of an asked call may have run before, and demanded the approval itself.
            if call not in asked or "needs_approval" in self._stored_outcome(call):
                await self._restore(call)
            if call not in asked:
                await self._restore(call)
        if asked:
            await self._ask(asked)
            for call in asked:
                await self._restore(call)

    async def execute(
        self, call: ToolCallPart, execute: Execute, is_approved: bool
    ) -> ToolReturn[Any]:
        """Returns or raises what the tool did, which runs only if that is not stored."""
        steps, call_id = self._answer.job._steps, call.tool_call_id
        if isinstance(decision := self._decisions.get(call_id), ToolDenied):
            raise ToolFailed(decision.message)
        if call_id not in self._outcomes or (is_approved and self._is_open(call_id)):
            with steps.running(self._step(call_id), execute, f"{self._name(call_id)}/") as step:
                if record := await steps.find(step):
                    outcome = record["result"]
                else:
                    with steps.traced(step):
                        outcome = await self._run(step, call, execute)
            await self._note(call, step.name, outcome)
        outcome = self._outcomes[call_id]
        if "needs_approval" in outcome:
            raise ApprovalRequired
        if "retry" in outcome:
            raise ModelRetry(outcome["retry"])
        if "result" not in outcome:
            raise ToolFailed(outcome.get("error", "The call was refused, and has not run."))
        return _result(outcome)

    async def note_result(self, result: ToolReturnPart, *, is_known: bool) -> None:
        """Stores the result of a call that has had no step, such as one with invalid input."""
        call_id = result.tool_call_id
        if "result" in (outcome := self._outcomes.get(call_id, {})):
            if result.outcome != "success":
                # The agent refuses a call that has run. The model must get its result nevertheless.
                result.content = _result(outcome).return_value
                result.outcome, result.retry = "success", None
        elif self._is_open(call_id) and self._decisions.get(call_id, True) is True:
            chunks = await self._chunks(result)
            for chunk in chunks:
                if "errorText" in chunk:
                    chunk["errorText"] = _short(chunk["errorText"])
            error = None
            if result.outcome in ("failed", "retried"):
                refusal = "InvalidInput" if is_known else "NoSuchTool"
                error = "CutOff" if self._answer.cut_by else refusal
            # A model can make the name of a tool up from a user's text.
            text = note(time.monotonic(), tool=result.tool_name if is_known else "", error=error)
            await self._answer.add(self._step(call_id), chunks, {"chunks": chunks}, text)
            self._outcomes[call_id] = {"chunks": chunks}

    async def approve(self, calls: list[ToolCallPart]) -> DeferredToolResults:
        """Returns the user's decisions. Calls that have a stored outcome need none."""
        undecided = [call for call in calls if call.tool_call_id not in self._decisions]
        if asked := [call for call in undecided if self._is_open(call.tool_call_id)]:
            await self._ask(asked)
        results = DeferredToolResults()
        for call in calls:
            results.approvals[call.tool_call_id] = self._decisions.get(call.tool_call_id, True)
        return results

    async def _restore(self, call: ToolCallPart) -> None:
        """Notes the next stored outcome of a call. It has two if its tool demanded an approval."""
        if outcome := self._stored_outcome(call):
            self._usage.incr(_USAGE.validate_python(outcome.get("usage", {})))
            await self._note(call, self._step(call.tool_call_id), outcome)

    def _stored_outcome(self, call: ToolCallPart) -> Outcome:
        call_id = call.tool_call_id
        return (self._is_open(call_id) and self._stored(self._step(call_id))) or {}

    async def _note(self, call: ToolCallPart, name: str, outcome: Outcome) -> None:
        self._answer.message = await self._show(call, outcome)
        self._outcomes[call.tool_call_id] = outcome
        usage = _USAGE.validate_python(outcome.get("usage", {}))
        if usage.total_tokens:
            # The writes of a failed tool are discarded, but its tokens count.
            await self._answer.count(f"usage:{name}", [reported(f"tool:{call.tool_name}", usage)])

    def _stored(self, name: str) -> Any:
        return self._answer.job._steps.result_of(name)

    def _is_open(self, call_id: str) -> bool:
        return call_id not in self._outcomes or "needs_approval" in self._outcomes[call_id]

    def _step(self, call_id: str) -> str:
        """Returns the name of the next step of an open call."""
        return self._name(call_id) + (":approved" if call_id in self._outcomes else "")

    async def _ask(self, calls: list[ToolCallPart]) -> None:
        """Stores the requests, waits for the user's responses, and stores those."""
        answer, requests = self._answer, []
        ids = {call.tool_call_id: self._secret("approval", call) for call in calls}
        for call in calls:
            named: Part = {"toolCallId": call.tool_call_id}
            if answer.call(call.tool_call_id) is None:
                hidden = {"type": "tool-input-available", "toolName": call.tool_name, "input": {}}
                requests.append(named | hidden)
            request = {"type": "tool-approval-request", "approvalId": ids[call.tool_call_id]}
            requests.append(named | request)
        parts = answer.continued(requests)["parts"]
        own = [part for part in parts if not part.get("providerExecuted")]
        if any(part.get("state") == "input-available" for part in own):
            # `useChat` sends no response while another call has no result.
            raise Reject("a hook of the agent must decide all deferred calls of a turn, or none")
        # With numbered names, a job whose code has changed could take this turn for another.
        await answer.add(f"ask:{self._turn_id}", requests, list(ids))
        responses, requested = [], answer.message
        received = await asyncio.gather(*map(self._response, ids.values()))
        decided_by = dict(requested.get("decidedBy", {}))
        for call_id, (response, sender) in zip(ids, received, strict=True):
            if sender is not None:
                decided_by[ids[call_id]] = sender
            responses.append({"type": "tool-approval-response", "toolCallId": call_id} | response)
            denied = ToolDenied(denial(response.get("reason")))
            self._decisions[call_id] = True if response["approved"] else denied
            if not response["approved"]:
                responses.append({"type": "tool-output-denied", "toolCallId": call_id})
        # After a stop at this point, an approved call must not be shown as denied.
        answer.message = answer.continued(responses)
        if decided_by:
            answer.message["decidedBy"] = decided_by
        try:
            await answer.add(f"approvals:{self._turn_id}", [])
        except Stopped:
            # The stop came first, so the responses do not count.
            answer.message = requested
            raise

    async def _response(self, approval_id: str) -> tuple[Part, str | None]:
        """Returns the response and its sender, which a timeout lacks."""
        job, name = self._answer.job, f"approval:{approval_id}"
        try:
            value, sender = await job.wait_for_signal(name, self._approval_seconds)
        except WaitTimeout:
            return {"approved": False, "reason": "The user has not responded in time."}, None
        # A user can send any value, so take nothing else from it.
        fields = value if isinstance(value, dict) else {}
        response: Part = {"approved": fields.get("approved") is True}
        if isinstance(reason := fields.get("reason"), str):
            response["reason"] = _short(reason)
        return response, sender

    async def _run(self, step: Step, call: ToolCallPart, execute: Execute) -> Any:
        if await self._answer.is_stopped():
            raise Stopped
        before, began = copy(self._usage), time.monotonic()
        outcome = await self._outcome(call, execute)
        used = {
            "usage": _USAGE.dump_python(self._usage - before, mode="json", exclude_defaults=True)
        }
        if "result" in outcome:
            try:
                return await self._store(step, call, _storable(call, outcome | used), began)
            except Error as error:
                if isinstance(error, LeaseLost) or is_transient(error):
                    raise
                outcome = self._failure(call, error)
        return await self._store(step._replace(writes=Writes()), call, outcome | used, began)

    async def _outcome(self, call: ToolCallPart, execute: Execute) -> Outcome:
        job = self._answer.job
        approver = self._answer.message.get("decidedBy", {}).get(self._secret("approval", call))
        outside = _current.set(ToolCall(job, self._secret("idempotency", call), approver))
        try:
            return _success(call, await execute())
        except SkipToolExecution as skip:
            return _success(call, skip.result)
        except ApprovalRequired:
            return {"needs_approval": True}
        except (ModelRetry, ToolRetryError) as error:
            return {"retry": _short(str(error)), "class": "ModelRetry"}
        except (ToolFailed, ToolFailedError) as error:
            return {"error": _short(str(error)), "class": "ToolFailed"}
        except (Cancelled, Decline, LeaseLost, Reject, RetryLater):
            raise
        except Exception as error:
            if is_transient(error):
                raise
            if later := await job._steps.postponed(error):
                raise later from error
            return self._failure(call, error)
        finally:
            _current.reset(outside)

    def _failure(self, call: ToolCallPart, error: Exception) -> Outcome:
        refusal = self._answer.job._steps.refusal
        is_refused = refusal in causes(error) and _SCHEMA_STATES.match(
            (refusal and refusal.sqlstate) or ""
        )
        if self._rejects_schema_errors and is_refused:
            raise Reject(f"a write of the tool {call.tool_name} does not fit the schema") from error
        log.error("the tool %s has failed", call.tool_name, exc_info=error)
        return {"error": _short(self._explain(error)), "class": class_of(error)}

    async def _store(self, step: Step, call: ToolCallPart, outcome: Outcome, began: float) -> Any:
        tokens = _USAGE.validate_python(outcome["usage"])
        usage = [reported("", tokens)] if tokens.total_tokens else []
        step.writes.note = note(began, tool=call.tool_name, usage=usage, error=outcome.get("class"))
        step.writes.add(self._answer.reply(await self._show(call, outcome)), {})
        return await self._answer.job._steps.store(step, outcome)

    async def _show(self, call: ToolCallPart, outcome: Outcome) -> ChatMessage:
        if "needs_approval" in outcome:
            return self._answer.message
        if "chunks" in outcome:
            return revised(self._answer.continued(outcome["chunks"]))
        part = ToolReturnPart(call.tool_name, None, call.tool_call_id)
        part.ui_visibility = call.ui_visibility
        if "result" in outcome:
            result = _result(outcome)
            part.content, part.metadata = result.return_value, result.metadata
        else:
            part.content, part.outcome = outcome.get("error", outcome.get("retry")), "failed"
        return revised(self._answer.continued(await self._chunks(part)))

    async def _chunks(self, result: ToolReturnPart) -> list[Part]:
        shown = self._answer.call(result.tool_call_id)
        if shown is None or shown["state"].startswith("output-"):
            return []
        if result.ui_visibility == "private":
            # The request for its approval has made the call visible.
            result = replace(result, ui_visibility="redacted")
        adapter = VercelAIEventStream[Any, Any](sdk_version=7)
        chunks = adapter.handle_event(FunctionToolResultEvent(result))
        return [to_chunk(chunk) async for chunk in chunks]

    def _name(self, call_id: str) -> str:
        if call_id not in self._names:
            # Some providers put a long signature into the id.
            fits = re.fullmatch(r"[\w.:-]{1,64}", call_id, re.ASCII)
            self._uses[call_id] += 1
            number = f"#{self._uses[call_id]}" if self._uses[call_id] > 1 else ""
            self._names[call_id] = f"tool:{call_id if fits else _digest(call_id)}{number}"
        return self._names[call_id]

    def _secret(self, purpose: str, call: ToolCallPart) -> str:
        """Returns an id that is the same in each run, and that no user can predict."""
        return _digest(f"{self._turn_id} {purpose} {call.tool_call_id}")


def _success(call: ToolCallPart, value: object) -> Outcome:
    """The tool has had its effects, so its writes commit even if its result cannot be stored."""
    try:
        result = value if isinstance(value, ToolReturn) else ToolReturn(value)
        return {"result": loads(_RESULTS.dump_json([result]).decode())[0]}
    except (TypeError, ValueError) as error:
        return _not_stored(call, error)


def _storable(call: ToolCallPart, outcome: Outcome) -> Outcome:
    if (size := len(dumps(outcome).encode())) <= RESULT_MAX_BYTES:
        return outcome
    return outcome | _not_stored(call, f"it has {size} bytes, but the limit is {RESULT_MAX_BYTES}")


def _not_stored(call: ToolCallPart, reason: object) -> Outcome:
    log.error("the result of the tool %s cannot be stored: %s", call.tool_name, reason)
    return _success(call, _NOT_STORED)


def _result(outcome: Outcome) -> ToolReturn[Any]:
    return _RESULTS.validate_json(dumps([outcome["result"]]))[0]


def _short(text: str) -> str:
    return join_surrogates(text[:_TEXT_MAX_CHARACTERS])


def _digest(text: str) -> str:
    return sha256(text.encode()).hexdigest()[:32]
