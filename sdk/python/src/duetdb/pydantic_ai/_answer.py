"""The row of an answer. Each step of the agent stores it together with the step's result."""

from collections.abc import Iterable
from typing import TypedDict

from .._job import AsyncJob
from .._parts import ChatMessage, MessageBuilder, Part, empty_message, ended, text_of
from .._sql import Statement, qualified, statement

# The id follows from the question, so there is one answer. A deleted question gets none.
_REPLY = """
    INSERT INTO {table} (id, chat_id, author, reply_to, body, ui_message, stopped)
    SELECT id || '-answer', chat_id, 'agent', id, $2, $3::json, $4 FROM {table} WHERE id = $1
    ON CONFLICT (id) DO UPDATE SET body = excluded.body, ui_message = excluded.ui_message,
      stopped = excluded.stopped, error = NULL"""
_FAILURE = """
    INSERT INTO {table} (id, chat_id, author, reply_to, body, error)
    SELECT id || '-answer', chat_id, 'agent', id, '', $2 FROM {table} WHERE id = $1
    ON CONFLICT (id) DO UPDATE SET error = excluded.error"""


class Tables(TypedDict):
    """The names of the tables of a chat."""

    messages: str
    tokens: str


class Answer:
    """The message so far. A later run builds it again from the results of the steps."""

    def __init__(self, job: AsyncJob, tables: Tables) -> None:
        self.job = job
        self.tables = tables
        self.message = empty_message()
        #: The finish reason of the latest turn, if that was cut off.
        self.cut_by: str | None = None

    async def is_wanted(self) -> bool:
        """False if the question is deleted, stopped or answered, as after a reset or a redrive."""
        question = self.job.row["id"]
        sql = f"SELECT * FROM {qualified(self.tables['messages'])} WHERE id IN ($1, $2)"
        rows = await self.job.query(sql, [question, f"{question}-answer"])
        asked = next((row for row in rows if row["id"] == question), None)
        if asked is None:
            return False
        for row in rows:
            if row["reply_to"] == question and not row["error"]:
                return not row["stopped"] and "unfinished" in (row["ui_message"] or {})
        return not asked["stopped"]

    def continued(self, chunks: Iterable[Part]) -> ChatMessage:
        """Returns a copy of the message with these chunks."""
        builder = MessageBuilder(self.message)
        for chunk in chunks:
            builder.add(chunk)
        return builder.message

    def call(self, call_id: str) -> Part | None:
        """Returns the part of a call in this turn, unless its tool is hidden from the page."""
        return MessageBuilder(self.message).call(call_id)

    async def add(self, name: str, chunks: list[Part], result: object = None) -> None:
        """Adds chunks to the message, and stores it in a step with this result."""

        def store() -> object:
            self.write(message)
            return result

        message = revised(self.continued(chunks))
        await self.job.step(name, store)
        self.message = message

    def write(self, message: ChatMessage) -> None:
        """Stores a message together with the caller's step."""
        self.job._steps.writes().add(self.reply(message), {})

    def reply(self, message: ChatMessage, *, is_stopped: bool = False) -> Statement:
        """Returns the statement that stores a message as the answer."""
        if "unfinished" in message and self.job.user is None:
            # Other readers cannot see the job, and must not conclude that it has ended.
            message = message | {"shared": True}
        return self._statement(_REPLY, text_of(message), message, is_stopped)

    def finish(self, *, is_stopped: bool) -> None:
        """Stores the final answer together with the acknowledgement."""
        message = ended(self.message)
        message.pop("unfinished", None)
        # Only the last turn sets it, because no chunk takes metadata back from a page.
        if self.cut_by and not is_stopped:
            message["metadata"] = {"finishReason": self.cut_by}
        self.job._lease.writes.add(self.reply(message, is_stopped=is_stopped), {})

    async def fail(self, text: str) -> None:
        """Stores an error now, and keeps what the steps have stored."""
        await self.job._lease.write(self._statement(_FAILURE, text))

    def _statement(self, sql: str, text: str, *params: object) -> Statement:
        sql = sql.format(table=qualified(self.tables["messages"]))
        values = [self.job.row["id"], text.replace("\0", "\ufffd"), *params]
        return statement(sql, values, self.job.user)


def revised(message: ChatMessage) -> ChatMessage:
    """Returns the next revision of an unfinished message. A page ignores tokens of earlier ones."""
    return message | {"unfinished": message.get("unfinished", 0) + 1}
