"""The row of an answer. Each step of the agent stores it together with the step's result."""

import inspect
import logging
from collections.abc import Callable, Iterable, Mapping
from typing import Any, NotRequired, TypedDict

from .._errors import Cancelled
from .._job import AsyncJob
from .._json import join_surrogates
from .._parts import ChatMessage, MessageBuilder, Part, empty_message, ended, text_of
from .._sql import Statement, identifier, qualified, statement
from ._output import without_draft
from ._usage import Usage

log = logging.getLogger("duetdb")

# The id follows from the question, so there is one answer. A deleted question gets none.
_REPLY = """
    INSERT INTO {table} (id, chat_id, author, reply_to, body, ui_message, stopped{names})
    SELECT id || '-answer', chat_id, 'agent', id, $2, $3::json, $4{values}
    FROM {table} WHERE id = $1
    ON CONFLICT (id) DO UPDATE SET body = excluded.body, ui_message = excluded.ui_message,
      stopped = excluded.stopped, error = NULL"""
_FAILURE = """
    INSERT INTO {table} (id, chat_id, author, reply_to, body, error{names})
    SELECT id || '-answer', chat_id, 'agent', id, '', $2{values} FROM {table} WHERE id = $1
    ON CONFLICT (id) DO UPDATE SET error = excluded.error"""


class Tables(TypedDict):
    """The names of the tables of a chat."""

    messages: str
    tokens: str
    #: For `summarize=True`.
    summaries: NotRequired[str]


class Stopped(Cancelled):
    """Ends a job that no cancel has reached, but whose question is marked as stopped."""


class Answer:
    """The message so far. A later run builds it again from the results of the steps."""

    def __init__(
        self,
        job: AsyncJob,
        tables: Tables,
        before_model: Callable[[AsyncJob], object],
        on_usage: Callable[[Usage, AsyncJob], object] | None,
    ) -> None:
        self.job = job
        self.tables = tables
        self.message = empty_message()
        #: The values of further columns, which the tokens get too.
        self.columns: Mapping[str, object] = {}
        self._was_stopped = False
        #: The finish reason of the latest turn, if that was cut off.
        self.cut_by: str | None = None
        #: True if the stored row has a draft that the agent has refused since.
        self.has_stored_draft = False
        self._before_model = before_model
        self._on_usage = on_usage
        # The usage that is in the message, but that no step has reported.
        self._unreported: list[Usage] = []

    async def is_wanted(self) -> bool:
        """False if the question is deleted, stopped or answered, as after a reset or a redrive."""
        question = self.job.row["id"]
        sql = f"SELECT * FROM {qualified(self.tables['messages'])} WHERE id IN ($1, $2)"
        rows = await self.job.query(sql, [question, f"{question}-answer"])
        asked = next((row for row in rows if row["id"] == question), None)
        if asked is None:
            return False
        self._was_stopped = bool(asked["stopped"])
        for row in rows:
            if row["reply_to"] == question and not row["error"]:
                return not row["stopped"] and "unfinished" in (row["ui_message"] or {})
        return not asked["stopped"]

    async def is_stopped(self) -> bool:
        """True if the question is marked as stopped now."""
        sql = f"SELECT 1 FROM {qualified(self.tables['messages'])} WHERE id = $1 AND stopped"
        return bool(await self.job.query(sql, [self.job.row["id"]]))

    def check_stop(self) -> None:
        """Begins a new step. Raises Stopped if the question was stopped before this run."""
        if self._was_stopped:
            raise Stopped

    def continued(self, chunks: Iterable[Part]) -> ChatMessage:
        """Returns a copy of the message with these chunks."""
        builder = MessageBuilder(self.message)
        for chunk in chunks:
            builder.add(chunk)
        return builder.message

    def call(self, call_id: str) -> Part | None:
        """Returns the part of a call in this turn, unless its tool is hidden from the page."""
        return MessageBuilder(self.message).call(call_id)

    async def add(
        self, name: str, chunks: list[Part], result: object = None, note: str = ""
    ) -> None:
        """Adds chunks to the message, and stores it in a step with this result and note."""

        def store() -> object:
            self.check_stop()
            self.write(message)
            self.job.note(note)
            return result

        message = revised(self.continued(chunks))
        await self.job.step(name, store)
        self.message = message

    def withdraw_draft(self) -> None:
        """Removes the text of the last turn, which the agent has refused."""
        self.message, self.has_stored_draft = without_draft(self.message), True

    async def announce_call(self) -> None:
        """Calls `before_model`, which can decline. The caller is a step, so a replay skips it."""
        await awaited(self._before_model(self.job))

    async def report(self, usage: list[Usage]) -> None:
        """Calls `on_usage`, whose writes commit with the caller's step."""
        for each in usage:
            if self._on_usage:
                await awaited(self._on_usage(each.copy(), self.job))

    def count_at_finish(self, usage: list[Usage]) -> None:
        """Adds usage that has no step, because the job was stopped."""
        self.message, self._unreported = with_usage(self.message, usage), usage

    async def count(self, name: str, usage: list[Usage]) -> None:
        """Adds usage, and reports it in a step of its own."""

        async def store() -> None:
            await self.report(usage)
            self.write(revised(self.message))

        self.count_at_finish(usage)
        await self.job.step(name, store)
        self.message, self._unreported = revised(self.message), []

    def write(self, message: ChatMessage) -> None:
        """Stores a message together with the caller's step."""
        self.job._steps.writes().add(self.reply(message), {})

    def reply(self, message: ChatMessage, *, is_stopped: bool = False) -> Statement:
        """Returns the statement that stores a message as the answer."""
        if "unfinished" in message and self.job.user is None:
            # Other readers cannot see the job, and must not conclude that it has ended.
            message = message | {"shared": True}
        return self._statement(_REPLY, text_of(message), message, is_stopped)

    async def finish(self, *, is_stopped: bool) -> None:
        """Stores the final answer together with the acknowledgement."""
        try:
            await self.report(self._unreported)
        except Exception:
            # A stopped job gets no further attempt, so its answer must be stored now.
            log.exception("on_usage has failed for a stopped answer")
        message = ended(self.message)
        message.pop("unfinished", None)
        message.pop("shared", None)
        # Only the last turn sets it, because no chunk takes metadata back from a page.
        if self.cut_by and not is_stopped:
            message["metadata"] = {"finishReason": self.cut_by}
        self.job._lease.writes.add(self.reply(message, is_stopped=is_stopped), {})

    async def fail(self, text: str) -> None:
        """Stores an error now, and keeps what the steps have stored."""
        if self.has_stored_draft:
            await self.job._lease.write(self.reply(revised(self.message)))
        await self.job._lease.write(self._statement(_FAILURE, join_surrogates(text)))

    def _statement(self, sql: str, text: str, *params: object) -> Statement:
        own = [self.job.row["id"], text.replace("\0", "\ufffd"), *params]
        sql = sql.format(
            table=qualified(self.tables["messages"]),
            names="".join(f", {identifier(name)}" for name in self.columns),
            values="".join(f", ${len(own) + at + 1}" for at in range(len(self.columns))),
        )
        return statement(sql, [*own, *self.columns.values()], self.job.user)


async def awaited(value: object) -> Any:
    return await value if inspect.isawaitable(value) else value


def with_usage(message: ChatMessage, usage: list[Usage]) -> ChatMessage:
    return message | {"usage": [*message.get("usage", []), *usage]} if usage else message


def revised(message: ChatMessage) -> ChatMessage:
    """Returns the next revision of an unfinished message. A page ignores tokens of earlier ones."""
    return message | {"unfinished": message.get("unfinished", 0) + 1}
