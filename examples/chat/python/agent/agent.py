"""The agent. Its tool runs once the user has approved the call."""

from collections.abc import Awaitable, Callable
from typing import Annotated

from pydantic import Field
from pydantic_ai import Agent, RunContext
from pydantic_ai.models import Model

from duetdb import AsyncJob
from duetdb.pydantic_ai import chat_agent


def agent(model: Model) -> Callable[[AsyncJob], Awaitable[None]]:
    """Returns the handler that answers a question with this model."""
    assistant = Agent(model, deps_type=AsyncJob)

    @assistant.tool(requires_approval=True)
    def add_todo(ctx: RunContext[AsyncJob], title: Annotated[str, Field(max_length=200)]) -> str:
        """Adds an item to the user's to-do list."""
        # The write commits together with the answer that shows its result.
        ctx.deps.write("INSERT INTO chat.todos (title) VALUES ($1)", [title])
        return "added"

    return chat_agent(
        assistant,
        tables={"messages": "chat.messages", "tokens": "chat.tokens"},
        # If a migration breaks the tool's write, the question waits in chat.dead for a REDRIVE.
        dead_letter_on_schema_error=True,
    )
