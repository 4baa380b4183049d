"""One run of the agent. pydantic-ai has the loop, and its hooks lead each call through a step."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from typing import Any, TypeAlias

from pydantic_ai import (
    Agent,
    DeferredToolRequests,
    DeferredToolResults,
    RunContext,
    TextOutput,
    ToolDefinition,
    UsageLimits,
)
from pydantic_ai.agent import AbstractAgent
from pydantic_ai.capabilities import (
    AbstractCapability,
    AgentNode,
    CapabilityOrdering,
    RawToolArgs,
    ReinjectSystemPrompt,
    WrapModelRequestHandler,
    WrapToolExecuteHandler,
)
from pydantic_ai.exceptions import ToolFailed
from pydantic_ai.messages import (
    ModelMessage,
    ModelResponse,
    ToolCallPart,
    ToolResultEvent,
    UserContent,
)
from pydantic_ai.models import ModelRequestContext
from pydantic_graph import End

from .._errors import Reject
from ._answer import Answer
from ._model import ModelSteps, check_complete
from ._tools import ToolSteps

AnyAgent: TypeAlias = AbstractAgent[Any, Any]


@dataclass
class Outer(AbstractCapability[Any]):
    """The hooks around the agent's own. A step must store what those have made of a result."""

    answer: Answer
    model_steps: ModelSteps
    tool_steps: ToolSteps

    def get_ordering(self) -> CapabilityOrdering:
        return CapabilityOrdering(position="outermost")

    async def wrap_model_request(
        self,
        ctx: RunContext[Any],
        *,
        request_context: ModelRequestContext,
        handler: WrapModelRequestHandler,
    ) -> ModelResponse:
        return await self.model_steps.request(partial(handler, request_context))

    async def prepare_model_request(
        self, ctx: RunContext[Any], request_context: ModelRequestContext
    ) -> ModelRequestContext:
        self.model_steps.prepare(request_context, ctx.run_id)
        return request_context

    async def on_model_request_error(
        self, ctx: RunContext[Any], *, request_context: ModelRequestContext, error: Exception
    ) -> ModelResponse:
        self.model_steps.requests.repeat(error)
        raise error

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
class _Inner(AbstractCapability[Any]):
    """The hooks that come after the agent's own."""

    tool_steps: ToolSteps
    stream: Callable[["AgentNode[Any]"], Awaitable[None]]

    def get_ordering(self) -> CapabilityOrdering:
        return CapabilityOrdering(position="innermost")

    async def before_node_run(
        self, ctx: RunContext[Any], *, node: "AgentNode[Any]"
    ) -> "AgentNode[Any]":
        await self.stream(node)
        return node

    async def handle_deferred_tool_calls(
        self, ctx: RunContext[Any], *, requests: DeferredToolRequests
    ) -> DeferredToolResults:
        if requests.calls:
            raise Reject(f"the tool {requests.calls[0].tool_name} must run in the worker")
        return await self.tool_steps.approve(requests.approvals)


async def converse(
    agent: AnyAgent,
    deps: object,
    history: list[ModelMessage],
    question: list[UserContent],
    outer: Outer,
    max_turns: int,
) -> None:
    """Runs the agent, and leaves its output in the answer's message."""
    answer, models, tools, turns = outer.answer, outer.model_steps, outer.tool_steps, 0

    async def stream(node: "AgentNode[Any]") -> None:
        nonlocal turns
        if Agent.is_model_request_node(node):
            if (turns := turns + 1) > max_turns:
                raise Reject(f"the model has not finished within {max_turns} turns")
            turn_id, calls = await models.turn(partial(node.stream, run.ctx))
            await tools.begin_turn(turn_id, calls, run.ctx.state.usage)
        elif Agent.is_call_tools_node(node):
            async with node.stream(run.ctx) as events:
                async for event in events:
                    if isinstance(event, ToolResultEvent):
                        models.note_result(event.part)
                        tool = run.ctx.deps.tool_manager.get_tool_def(event.part.tool_name)
                        await tools.note_result(event.part, is_known=tool is not None)
                    elif event.event_kind == "model_response_rejected":
                        answer.withdraw_draft()

    with agent.parallel_tool_call_execution_mode("sequential"):
        async with agent.iter(
            question,
            message_history=history,
            deps=deps,
            capabilities=[outer, _Inner(tools, stream), ReinjectSystemPrompt(id=None)],
            retries={"tools": max_turns},
            usage_limits=UsageLimits(request_limit=None),
            infer_name=False,
        ) as run:
            models.is_validated = bool(run.ctx.deps.output_validators)
            models.holds_drafts = models.is_validated or _has_text_function(agent.output_type)
            node = run.next_node
            while not isinstance(node, End):
                node = await run.next(node)
    # A hook after the run can still change the output.
    output = run.result.output if run.result else node.data.output
    models.show_output(output, node.data.tool_call_id)


def _has_text_function(output_type: object) -> bool:
    if isinstance(output_type, list | tuple):
        return any(map(_has_text_function, output_type))
    return isinstance(output_type, TextOutput)
