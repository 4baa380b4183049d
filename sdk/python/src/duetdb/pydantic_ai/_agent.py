"""The handler: its options, and how an answer ends."""

import logging
import math
from collections.abc import Awaitable, Callable, Iterator, Mapping
from typing import Any, TypeAlias

from pydantic_ai import DeferredToolRequests
from pydantic_ai.agent import AbstractAgent
from pydantic_ai.messages import ModelMessage
from pydantic_ai.models import Model

from .._errors import Cancelled
from .._job import AsyncJob
from ._answer import Answer, Tables, awaited
from ._failures import UNEXPLAINED, Decline, delay_of, explain, reason_of
from ._history import History, earlier_rows, in_order
from ._model import ModelSteps
from ._run import AnyAgent, Outer, converse
from ._shorten import fitted
from ._summary import Summaries, Summarize
from ._tools import ToolSteps
from ._usage import Usage

log = logging.getLogger("duetdb")

Columns: TypeAlias = Mapping[str, object]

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
    on_error: Callable[[Exception], str] = explain,
    before_model: Callable[[AsyncJob], object] = lambda job: None,
    on_usage: Callable[[Usage, AsyncJob], object] | None = None,
    summarize: Summarize | bool = False,
    dead_letter_on_schema_error: bool = False,
    columns: Columns | Callable[[AsyncJob], Columns | Awaitable[Columns]] | None = None,
) -> Callable[[AsyncJob], Awaitable[None]]:
    """Returns a handler for `AsyncClient.worker` that answers each question with the agent.

    `deps`, and `agent` if it is a function, are called in each run of a job, and can be async.
    `on_error` returns the text that the user sees when a tool or the last attempt has failed.
    `before_model` runs before each call of a model that is not replayed, and can be async.
    `on_usage` gets the tokens of each call of a model, and can be async. Its writes commit once.
    `columns` has the values of further columns in answers and tokens, or returns them for a job.
    """
    if not (isinstance(agent, AbstractAgent) or callable(agent)):
        raise TypeError(f"agent must be an Agent or a function, not {type(agent).__name__}")
    functions = (deps, on_error, before_model)
    if not (all(map(callable, functions)) and (on_usage is None or callable(on_usage))):
        raise TypeError("deps, on_error, before_model and on_usage must be functions")
    if not (columns is None or callable(columns) or isinstance(columns, Mapping)):
        raise TypeError(f"columns must be a dict or a function, not {type(columns).__name__}")
    names = tables if isinstance(tables, Mapping) else {}
    if not all(isinstance(names.get(each), str) for each in ("messages", "tokens")):
        raise TypeError("tables must be a dict with the names of `messages` and `tokens`")
    _check_range("max_turns", max_turns, 1, _COUNT_MAX)
    _check_range("history_messages", history_messages, 0, _COUNT_MAX)
    _check_range("history_characters", history_characters, 0, math.inf)
    _check_range("approval_timeout_seconds", approval_timeout_seconds, 0.0, _WAIT_MAX_SECONDS)
    _check_range("stall_seconds", stall_seconds, 0.001, _WAIT_MAX_SECONDS)
    summaries = _summary_settings(summarize, tables)
    warned: set[str] = set()

    def warn(chosen: AnyAgent) -> None:
        for name, why in _ineffective_settings(chosen):
            if name not in warned:
                warned.add(name)
                log.warning("the agent's setting %s has no effect in chat_agent: %s", name, why)

    async def earlier(answer: Answer, history: History, chosen: AnyAgent) -> list[ModelMessage]:
        if summaries:
            limits = (history_messages, history_characters, stall_seconds)
            return await Summaries(answer, summaries, chosen.model, *limits).history(history)
        rows = await earlier_rows(answer.job, tables["messages"], history_messages)
        return fitted(in_order(await history.messages(rows)), history_characters)

    async def respond(answer: Answer) -> None:
        job, history = answer.job, History(answer.job, tables["messages"])
        answer.columns = dict((await awaited(columns(job)) if callable(columns) else columns) or {})
        chosen = agent if isinstance(agent, AbstractAgent) else await awaited(agent(job))
        warn(chosen)
        dependencies = await awaited(deps(job))
        question = await history.question()
        messages = await earlier(answer, history, chosen)
        tools = ToolSteps(answer, approval_timeout_seconds, on_error, dead_letter_on_schema_error)
        outer = Outer(answer, ModelSteps(answer, stall_seconds), tools)
        await converse(chosen, dependencies, messages, question, outer, max_turns)

    async def handle(job: AsyncJob) -> None:
        await _end(Answer(job, tables, before_model, on_usage), respond, on_error)

    return handle


async def _end(
    answer: Answer,
    respond: Callable[[Answer], Awaitable[None]],
    on_error: Callable[[Exception], str],
) -> None:
    """Lets the agent respond, and stores how that has ended."""
    job = answer.job
    job._steps.stops_between = True
    try:
        if not await answer.is_wanted():
            return
        await respond(answer)
    except Cancelled:
        await answer.finish(is_stopped=True)
    except Decline as decline:
        await answer.fail(str(decline) or UNEXPLAINED)
    except Exception as error:
        reason = await job._steps.postponed(error) or reason_of(error)
        if await job._lease.gives_up(reason):
            await answer.fail(on_error(error) or UNEXPLAINED)
        if reason is not error:
            raise reason from error
        job._lease.retry_seconds = delay_of(error)
        raise
    else:
        await answer.finish(is_stopped=False)


def _ineffective_settings(agent: AnyAgent) -> Iterator[tuple[str, str]]:
    """Yields names and reasons. pydantic-ai has no public way to read some of these settings."""
    inner = getattr(agent, "wrapped", agent)
    outputs: Any = agent.output_type
    if getattr(inner, "_max_tool_retries", 1) != 1:
        yield "retries", "max_turns limits the retries of tools; those of outputs apply"
    if getattr(inner, "_max_tool_concurrency", None) not in (None, 1):
        yield "max_tool_concurrency", "tools run one after the other"
    if agent.event_stream_handler:
        yield "event_stream_handler", "use the capability ProcessEventStream"
    if isinstance(outputs, list | tuple) and DeferredToolRequests in outputs:
        yield "DeferredToolRequests", "the handler asks the user, and the run goes on"
    if getattr(agent.root_capability, "_has_on_node_run_error", False):
        yield "on_node_run_error", "use on_model_request_error or on_tool_execute_error"


def _summary_settings(summarize: Summarize | bool, tables: Tables) -> Summarize | None:
    if summarize in (False, None):
        return None
    given: Any = {"table": tables.get("summaries")} if summarize is True else summarize
    kinds: dict[str, Any] = {"table": str, "model": Model | str, "instructions": str}
    is_named = isinstance(given, Mapping) and "table" in given
    if not (is_named and all(isinstance(given[name], kinds.get(name, ())) for name in given)):
        raise TypeError(
            "summarize must be a dict with `table`, and optionally `model` and `instructions`; "
            "or True if tables has `summaries`"
        )
    settings: Summarize = given
    return settings


def _check_range(name: str, value: float, least: float, most: float) -> None:
    """Raises unless the value is in the range, and is an int if `least` is one."""
    if isinstance(value, bool) or not isinstance(value, (int, type(least))):
        raise TypeError(f"{name} must be of type {type(least).__name__}, but is {value!r}")
    if not least <= value <= most:
        raise ValueError(f"{name} must be from {least} to {most}, but is {value}")
