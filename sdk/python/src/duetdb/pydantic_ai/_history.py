"""Reads the rows of a chat as messages that providers accept. Users write them, so trust none."""

from collections.abc import Iterator
from itertools import groupby
from typing import Any

from pydantic_ai.messages import (
    BinaryContent,
    ModelMessage,
    ModelRequest,
    ModelResponse,
    ModelResponsePart,
    TextPart,
    ThinkingPart,
    ToolCallPart,
    ToolReturnPart,
    UserContent,
    UserPromptPart,
)

from .._job import AsyncJob
from .._json import dumps
from .._parts import NO_RESULT, Part, ended
from .._sql import qualified
from .._values import File, Row
from ._files import FILES_MAX, Files
from ._shorten import cut, cut_input

#: The fields in which Chat Completions has reasoning. pydantic-ai uses them as the ids of parts.
REASONING_FIELDS = ("reasoning_content", "reasoning")
# A longer question is cut.
_QUESTION_MAX_CHARACTERS = 100_000
# The same for an earlier question that has failed.
_FAILED_MAX_CHARACTERS = 500
# The same for the input, the result or the error of an earlier call.
_CALL_MAX_CHARACTERS = 50_000

_EARLIER = """
    SELECT {columns} FROM {table} WHERE chat_id = $1 AND coalesce(reply_to, id) < $2 {condition}
    ORDER BY coalesce(reply_to, id) DESC, reply_to DESC NULLS LAST LIMIT {count}"""


async def earlier_rows(
    job: AsyncJob, table: str, count: int, columns: str = "*", condition: str = "", *params: object
) -> list[Row]:
    """Returns the rows before the job's question that its asker may read, newest first."""
    sql = _EARLIER.format(table=qualified(table), count=count, columns=columns, condition=condition)
    values = [job.row["chat_id"], job.row["id"], *params]
    return list(await job.query(sql, values, as_user=job.user or job.writer))


def denial(reason: str | None) -> str:
    """Returns the result of a denied call. A reason alone could pass for that of a success."""
    return f"The call was denied. {reason or ''}".strip()


class History:
    """Reads the question and then the earlier rows, which share the room for files."""

    def __init__(self, job: AsyncJob, table: str) -> None:
        self._job = job
        self._files = Files(job, table)
        self._no_files = Files(job, table, 0)

    async def question(self) -> list[UserContent]:
        return await _content(self._job.row, self._files, _QUESTION_MAX_CHARACTERS)

    async def messages(self, rows: list[Row]) -> list[list[ModelMessage]]:
        """Returns the messages of each row."""
        # A text or a file that the provider has refused must not fail all later questions too.
        failed = {row["reply_to"] for row in rows if row["error"]}
        return [await self._messages(row, row["id"] in failed) for row in rows]

    async def _messages(self, row: Row, has_failed: bool) -> list[ModelMessage]:
        if row["reply_to"] is not None or row["author"] in ("agent", "assistant"):
            return list(_turns(row, self._files))
        if has_failed:
            content = await _content(row, self._no_files, _FAILED_MAX_CHARACTERS)
        else:
            content = await _content(row, self._files, _QUESTION_MAX_CHARACTERS)
        return [ModelRequest([UserPromptPart(content)])]


def in_order(newest_first: list[list[ModelMessage]]) -> list[ModelMessage]:
    return [message for messages in reversed(newest_first) for message in messages]


async def _content(row: Row, files: Files, characters: int) -> list[UserContent]:
    text = cut(str(row["body"] or ""), characters)
    content: list[UserContent] = [text] if text.strip() else []
    if isinstance(row.get("attachment"), File):
        content.append(await files.stored(row["attachment"]))
    inline = [part for part in _parts(row) if part["type"] == "file"]
    # This URL marks the place of the attachment.
    inline = [part for part in inline if not str(part.get("url")).startswith("duet-file:")]
    content += map(files.inline, inline[:FILES_MAX])
    if len(inline) > FILES_MAX:
        content.append("(Further files are attached, but you cannot read them.)")
    return content or ["(The message is empty.)"]


def _parts(row: Row) -> list[Part]:
    message = row.get("ui_message")
    parts = message.get("parts") if isinstance(message, dict) else None
    if not isinstance(parts, list):
        return [{"type": "text", "text": row["body"] or ""}]
    return [part for part in parts if isinstance(part, dict) and isinstance(part.get("type"), str)]


def _turns(row: Row, files: Files) -> Iterator[ModelMessage]:
    """Yields the turns of an answer. No turn is empty, and each call has a result.

    The adapter's `load_messages` would take a result that looks like a file for one, and fetch its
    URL. It also refuses fields that the TypeScript SDK stores, and keeps signatures and item ids.
    """
    parts, message = _parts(row), row.get("ui_message")
    if not (isinstance(message, dict) and message.get("unfinished")):
        # A program's own loop stores no approval before its tool runs, so the outcome is unknown.
        unknown = {"state": "input-available"}
        parts = [it | unknown if it.get("state") == "approval-requested" else it for it in parts]
    parts = ended({"parts": parts})["parts"]
    for _, step in groupby(parts, lambda part: part["type"] == "step-start"):
        said: list[ModelResponsePart] = []
        results = []
        for part in step:
            if part["type"] == "text" and part["text"].strip():
                said.append(TextPart(part["text"]))
            elif part["type"] == "reasoning":
                said += _reasoning(part)
            elif "toolCallId" in part and not part.get("providerExecuted"):
                name = part.get("toolName") or part["type"].removeprefix("tool-")
                given = part["input"] if isinstance(part.get("input"), dict) else {}
                said.append(
                    ToolCallPart(name, cut_input(given, _CALL_MAX_CHARACTERS), part["toolCallId"])
                )
                results.append(_result(name, part, files))
        if not all(isinstance(part, ThinkingPart) for part in said):
            yield ModelResponse(said)
        if results:
            yield ModelRequest(results)


def _reasoning(part: Part) -> list[ThinkingPart]:
    """Returns plain reasoning. A signed one is valid only after the history that it has had."""
    metadata = part.get("providerMetadata") or {}
    own = metadata.get("pydantic_ai", {})
    if not part.get("text") or own.get("signature") or (metadata and not own):
        return []
    field = own.get("id") if own.get("id") in REASONING_FIELDS else None
    return [ThinkingPart(part["text"], id=field, provider_name=own.get("provider_name"))]


def _result(name: str, part: Part, files: Files) -> ToolReturnPart:
    call_id, output = part["toolCallId"], part.get("output")
    if part["state"] == "output-denied":
        reason = (part.get("approval") or {}).get("reason")
        return ToolReturnPart(name, denial(reason), call_id, outcome="denied")
    if part["state"] != "output-available":
        error = cut(part.get("errorText") or NO_RESULT, _CALL_MAX_CHARACTERS)
        return ToolReturnPart(name, error, call_id, outcome="failed")
    media: list[BinaryContent] = []
    output = _without_files(output, files, media)
    text = cut(output if isinstance(output, str) else dumps(output), _CALL_MAX_CHARACTERS)
    return ToolReturnPart(name, [text, *media] if media else text, call_id)


def _without_files(value: Any, files: Files, media: list[BinaryContent]) -> Any:
    """Returns a result without the base64 of its files, and adds its images and PDFs to `media`."""
    if isinstance(value, list):
        return [_without_files(each, files, media) for each in value]
    if not isinstance(value, dict):
        return value
    has_data = all(isinstance(value.get(field), str) for field in ("data", "media_type"))
    if not (has_data and value.get("kind") == "binary"):
        return {name: _without_files(each, files, media) for name, each in value.items()}
    content = files.returned(value)
    if not isinstance(content, BinaryContent):
        return content
    media.append(content)
    return "(A file is attached.)"
