"""Gives each chat a title."""

import re
from collections.abc import Awaitable, Callable

from pydantic_ai import Agent
from pydantic_ai.models import Model

from duetdb import AsyncJob

INSTRUCTIONS = (
    "Write a title of at most six words for a chat that begins with the user's message, "
    "in the language of that message. Do not answer it. Reply with the title alone, as plain text."
)

QUESTION = """
  SELECT left(body, 2000) AS body FROM chat.messages AS question WHERE id = $1
  AND NOT EXISTS (SELECT 1 FROM chat.chats WHERE id = question.chat_id AND is_named)"""

# The user may rename or delete the chat while the model writes. A deleted chat has no question.
# The INSERT lists the chats whose questions have not come from the page.
NAME = """
  INSERT INTO chat.chats AS stored (id, title, is_named)
  SELECT chat_id, left($2, 100), true FROM chat.messages WHERE id = $1
  ON CONFLICT (id) DO UPDATE SET title = excluded.title, is_named = true
  WHERE NOT stored.is_named"""


def titles(model: Model) -> Callable[[AsyncJob], Awaitable[None]]:
    """Returns the handler that names a question's chat with this model, unless it has a name."""
    writer = Agent(model, instructions=INSTRUCTIONS)

    async def name(job: AsyncJob) -> None:
        questions = await job.query(QUESTION, [job.row["id"]])
        if not questions or not questions[0]["body"].strip():
            return
        async with writer.run_stream(questions[0]["body"]) as result:
            text = await result.get_output()
        # Models like to add quotes, Markdown and further lines.
        line = text.strip().split("\n")[0].lstrip(" #*").rstrip(" \r*")
        if title := re.sub(r'^["“]([^"“”]*)["”]?$', r"\1", line):
            job.write(NAME, [job.row["id"], title])

    return name
