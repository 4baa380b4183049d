"""The handler. pydantic-ai runs its own loop, and its hooks lead each call through a step."""

import inspect
import math
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any, TypeAlias

from pydantic_ai import (
    Agent,
    DeferredToolRequests,
    DeferredToolResults,
    RunContext,
    ToolDefinition,
    UsageLimits,
)
from pydantic_ai.agent import AbstractAgent
from pydantic_ai.capabilities import (
    AbstractCapability,
    CapabilityOrdering,
    RawToolArgs,
    ReinjectSystemPrompt,
    WrapModelRequestHandler,
    WrapToolExecuteHandler,
)
from pydantic_ai.exceptions import ModelHTTPError, ToolFailed
from pydantic_ai.messages import ModelResponse, ToolCallPart, ToolResultEvent
from pydantic_ai.models import ModelRequestContext
from pydantic_graph import End

from .._errors import Cancelled, Reject, RetryLater
from .._job import AsyncJob
from ._answer import Answer, Tables
from ._history import conversation
from ._model import ModelSteps, check_complete
from ._tools import ToolSteps

AnyAgent: TypeAlias = AbstractAgent[Any, Any]

# The most turns and earlier messages that the options can ask for.
_COUNT_MAX = 1000
# The longest wait that the server takes.
_WAIT_MAX_SECONDS = 366 * 86400


def chat_agent(
    agent: AnyAgent | Callable[[AsyncJob], AnyAgent | Awaitable[AnyAgent]],
    *,
    tables: Tables,
    deps: Callable[[AsyncJob], object] = lambda job: job,
    max_turns: int = 10,
    history_messages: int = 20,
    history_characters: int = 200_000,
    approval_timeout_seconds: float = 86400,
    stall_seconds: float = 120,
    on_error: Callable[[Exception], str] = lambda _: "An error occurred.",
) -> Callable[[AsyncJob], Awaitable[None]]:
    """Returns a handler for `AsyncClient.worker` that answers each question with the agent.

    `deps`, and `agent` if it is a function, are called in each run of a job, and can be async.
    `on_error` returns the text that the user sees when a tool or the last attempt has failed.
    """
    if not (isinstance(agent, AbstractAgent) or callable(agent)):
        raise TypeError(f"agent must be an Agent or a function, not {type(agent).__name__}")
    if not (callable(deps) and callable(on_error)):
        raise TypeError("deps and on_error must be functions")
    names = tables if isinstance(tables, Mapping) else {}
    if not all(isinstance(names.get(each), str) for each in ("messages", "tokens")):
        raise TypeError("tables must be a dict with the names of `messages` and `tokens`")
    _check_range("max_turns", max_turns, 1, _COUNT_MAX)
    _check_range("history_messages", history_messages, 0, _COUNT_MAX)
    _check_range("history_characters", history_characters, 0, math.inf)
    _check_range("approval_timeout_seconds", approval_timeout_seconds, 0.0, _WAIT_MAX_SECONDS)
    _check_range("stall_seconds", stall_seconds, 0.001, _WAIT_MAX_SECONDS)

    async def handle(job: AsyncJob) -> None:
        job._steps.stops_between = True
        answer = Answer(job, tables)
        tools = ToolSteps(answer, approval_timeout_seconds, on_error)
        durable = _Durable(answer, ModelSteps(answer, stall_seconds), tools)
        try:
            if not await answer.is_wanted():
                return
            chosen = agent if isinstance(agent, AbstractAgent) else await _awaited(agent(job))
            await _converse(
                chosen,
                await _awaited(deps(job)),
                durable,
                max_turns,
                history_messages,
                history_characters,
            )
        except Cancelled:
            answer.finish(is_stopped=True)
        except Exception as error:
            reason = await job._steps.postponed(error) or _reason(error)
            if await job._lease.gives_up(reason):
                await answer.fail(on_error(error) or "An error occurred.")
            if reason is error:
                raise
            raise reason from error
        else:
            answer.finish(is_stopped=False)

    return handle


@dataclass
class _Durable(AbstractCapability[Any]):
    """The hooks of one run."""

    answer: Answer
    model_steps: ModelSteps
    tool_steps: ToolSteps

    def get_ordering(self) -> CapabilityOrdering:
        # A step must store what the agent's own hooks have made of a result.
        return CapabilityOrdering(position="outermost")

    async def wrap_model_request(
        self,
        ctx: RunContext[Any],
        *,
        request_context: ModelRequestContext,
        handler: WrapModelRequestHandler,
    ) -> ModelResponse:
        return await self.model_steps.request(partial(handler, request_context))

    async def after_model_request(
        self, ctx: RunContext[Any], *, request_context: ModelRequestContext, response: ModelResponse
    ) -> ModelResponse:
        check_complete(request_context.model, response)
        return response

    async def before_tool_validate(
        self,
        ctx: RunContext[Any],
        *,
        call: ToolCallPart,
        tool_def: ToolDefinition,
        args: RawToolArgs,
    ) -> RawToolArgs:
        if self.answer.cut_by:
            raise ToolFailed("The call was cut off, and has not run.")
        return args

    async def wrap_tool_execute(
        self,
        ctx: RunContext[Any],
        *,
        call: ToolCallPart,
        tool_def: ToolDefinition,
        args: dict[str, Any],
        handler: WrapToolExecuteHandler,
    ) -> Any:
        return await self.tool_steps.execute(call, partial(handler, args), ctx.tool_call_approved)


@dataclass
class _AskUser(AbstractCapability[Any]):
    """Asks the user for the approvals that the agent's own hooks have left open."""

    tool_steps: ToolSteps

    def get_ordering(self) -> CapabilityOrdering:
        return CapabilityOrdering(position="innermost")

    async def handle_deferred_tool_calls(
        self, ctx: RunContext[Any], *, requests: DeferredToolRequests
    ) -> DeferredToolResults:
        if requests.calls:
            raise Reject(f"the tool {requests.calls[0].tool_name} must run in the worker")
        return await self.tool_steps.approve(requests.approvals)


async def _converse(
    agent: AnyAgent,
    deps: object,
    durable: _Durable,
    max_turns: int,
    history_messages: int,
    history_characters: int,
) -> None:
    answer, tools, turns = durable.answer, durable.tool_steps, 0
    history, question = await conversation(
        answer.job, answer.tables["messages"], history_messages, history_characters
    )
    with agent.parallel_tool_call_execution_mode("sequential"):
        async with agent.iter(
            question,
            message_history=history,
            deps=deps,
            capabilities=[durable, _AskUser(tools), ReinjectSystemPrompt(id=None)],
            retries={"tools": max_turns},
            usage_limits=UsageLimits(request_limit=None),
            infer_name=False,
        ) as run:
            node = run.next_node
            while not isinstance(node, End):
                if Agent.is_model_request_node(node):
                    if (turns := turns + 1) > max_turns:
                        raise Reject(f"the model has not finished within {max_turns} turns")
                    turn_id, calls = await durable.model_steps.turn(partial(node.stream, run.ctx))
                    await tools.begin_turn(turn_id, calls)
                elif Agent.is_call_tools_node(node):
                    async with node.stream(run.ctx) as events:
                        async for event in events:
                            if isinstance(event, ToolResultEvent):
                                await tools.note_result(event.part)
                node = await run.next(node)


def _reason(error: Exception) -> Exception:
    """Returns the exception with which the job's message returns to its group."""
    if isinstance(error, ModelHTTPError):
        status = error.status_code
        if status == 429 and error.retry_after is not None:
            return RetryLater(max(error.retry_after, 1))
        if 400 <= status < 500 and status not in (408, 409, 429):
            return Reject("the provider has refused the request")
    return error


async def _awaited(value: object) -> Any:
    return await value if inspect.isawaitable(value) else value


def _check_range(name: str, value: float, least: float, most: float) -> None:
    """Raises unless the value is in the range, and is an int if `least` is one."""
    if isinstance(value, bool) or not isinstance(value, (int, type(least))):
        raise TypeError(f"{name} must be of type {type(least).__name__}, but is {value!r}")
    if not least <= value <= most:
        raise ValueError(f"{name} must be from {least} to {most}, but is {value}")
