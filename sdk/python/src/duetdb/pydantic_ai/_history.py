"""Builds a bounded history that providers accept. Users write the questions, so trust none."""

from base64 import b64decode
from collections.abc import Iterator
from itertools import groupby
from urllib.parse import unquote_to_bytes

from pydantic_ai import ToolDenied
from pydantic_ai.messages import (
    BinaryContent,
    ModelMessage,
    ModelRequest,
    ModelResponse,
    TextPart,
    ToolCallPart,
    ToolReturnPart,
    UserContent,
    UserPromptPart,
)

from .._errors import NotFound
from .._job import AsyncJob
from .._json import dumps, join_surrogates
from .._parts import NO_RESULT, Part, ended
from .._sql import qualified
from .._values import File, Row

# A longer question is cut.
_QUESTION_MAX_CHARACTERS = 100_000
# The same for an earlier question that has failed.
_FAILED_MAX_CHARACTERS = 500
# The longer result of an earlier tool is cut, so that it does not displace its whole answer.
_RESULT_MAX_CHARACTERS = 50_000
# A file beyond these limits is replaced by a note.
_FILES_MAX = 16
_FILES_MAX_BYTES = 10_000_000
_BINARY_MAX_BYTES = 5_000_000
_TEXT_MAX_BYTES = 100_000
_BINARY_TYPES = ("image/png", "image/jpeg", "image/gif", "image/webp", "application/pdf")
_NAME_MAX_CHARACTERS = 200

_EARLIER = """
    SELECT * FROM {table} WHERE chat_id = $1 AND coalesce(reply_to, id) < $2
    ORDER BY coalesce(reply_to, id) DESC, reply_to DESC NULLS LAST LIMIT {count}"""


async def conversation(
    job: AsyncJob, table: str, count: int, max_characters: int
) -> tuple[list[ModelMessage], list[UserContent]]:
    """Returns the turns of at most `count` earlier rows, and the content of the job's question."""
    questions = _Questions(job, table)
    question = await questions.content(job.row)
    sql = _EARLIER.format(table=qualified(table), count=count)
    history: list[ModelMessage] = []
    characters = 0
    rows = await job.query(sql, [job.row["chat_id"], job.row["id"]], as_user=job.user or job.writer)
    # A text or a file that the provider has refused must not fail all later questions too.
    failed = {row["reply_to"] for row in rows if row["error"]}
    for row in rows:
        is_answer = row["reply_to"] is not None or row["author"] in ("agent", "assistant")
        reader = _Questions(job, table, have_failed=True) if row["id"] in failed else questions
        turns = list(_turns(row)) if is_answer else []
        characters += _characters(turns) if is_answer else len(reader.text(row))
        if characters > max_characters:
            break
        if not is_answer:
            turns = [ModelRequest([UserPromptPart(await reader.content(row))])]
        history[:0] = turns
    if history and isinstance(history[0], ModelResponse):
        history.insert(0, ModelRequest([UserPromptPart("(Earlier messages are not shown.)")]))
    return history, question


class _Questions:
    """Reads questions with their files. Those that it reads first get the room for files."""

    def __init__(self, job: AsyncJob, table: str, *, have_failed: bool = False) -> None:
        self._job = job
        self._table = table
        self._files_left = 0 if have_failed else _FILES_MAX
        self._bytes_left = _FILES_MAX_BYTES
        self._characters = _FAILED_MAX_CHARACTERS if have_failed else _QUESTION_MAX_CHARACTERS

    def text(self, row: Row) -> str:
        return _cut(str(row["body"] or ""), self._characters)

    async def content(self, row: Row) -> list[UserContent]:
        content: list[UserContent] = [text] if (text := self.text(row)).strip() else []
        if isinstance(row.get("attachment"), File):
            content.append(await self._stored(row["attachment"]))
        files = [part for part in _parts(row) if part["type"] == "file"]
        # This URL marks the place of the attachment.
        files = [part for part in files if not str(part.get("url")).startswith("duet-file:")]
        content += map(self._inline, files[:_FILES_MAX])
        if len(files) > _FILES_MAX:
            content.append("(Further files are attached, but you cannot read them.)")
        return content or ["(The message is empty.)"]

    async def _stored(self, file: File) -> UserContent:
        kind = _media_type(file.mime)
        if not self._reserve(kind, file.size):
            return _file(file.name)
        try:
            return _file(file.name, kind, await self._job.download(file, self._table))
        except NotFound:
            return _file(file.name)

    def _inline(self, part: Part) -> UserContent:
        name, url = str(part.get("filename", "without a name")), str(part.get("url"))
        head, _, encoded = url.partition(",")
        if not head.startswith("data:") or len(encoded) > 2 * _BINARY_MAX_BYTES:
            return _file(name)
        try:
            is_base64 = head.endswith(";base64")
            data = b64decode(encoded, validate=True) if is_base64 else unquote_to_bytes(encoded)
        except ValueError:
            return _file(name)
        kind = _media_type(head.removeprefix("data:")) or "text/plain"
        return _file(name, kind, data) if self._reserve(kind, len(data)) else _file(name)

    def _reserve(self, kind: str, size: int) -> bool:
        """Returns true, and counts the file, if the model is to get it."""
        is_text = kind.startswith("text/") or kind.endswith(("/json", "+json"))
        limit = _TEXT_MAX_BYTES if is_text else _BINARY_MAX_BYTES if kind in _BINARY_TYPES else 0
        if not (self._files_left and 0 < size <= min(limit, self._bytes_left)):
            return False
        self._files_left -= 1
        self._bytes_left -= size
        return True


def _media_type(text: str) -> str:
    return text.partition(";")[0].strip().lower()


def _file(name: str, kind: str = "", data: bytes | None = None) -> UserContent:
    name = join_surrogates(name[:_NAME_MAX_CHARACTERS])
    if data is None:
        return f"(The file {name} is attached, but you cannot read it.)"
    if kind in _BINARY_TYPES:
        return BinaryContent(data, media_type=kind)
    return f"{name}:\n{data.decode(errors='replace')}"


def _cut(text: str, characters: int) -> str:
    return f"{text[:characters]} (The rest is not shown.)" if len(text) > characters else text


def _parts(row: Row) -> list[Part]:
    message = row.get("ui_message")
    parts = message.get("parts") if isinstance(message, dict) else None
    if not isinstance(parts, list):
        return [{"type": "text", "text": row["body"] or ""}]
    return [part for part in parts if isinstance(part, dict) and isinstance(part.get("type"), str)]


def _turns(row: Row) -> Iterator[ModelMessage]:
    """Yields the texts and calls of an answer. No turn is empty, and each call has a result.

    The adapter's `load_messages` would take a result that looks like a file for one, and fetch its
    URL. It also refuses fields that the TypeScript SDK stores.
    """
    parts, message = _parts(row), row.get("ui_message")
    if not (isinstance(message, dict) and message.get("unfinished")):
        # A program's own loop stores no approval before its tool runs, so the outcome is unknown.
        unknown = {"state": "input-available"}
        parts = [it | unknown if it.get("state") == "approval-requested" else it for it in parts]
    parts = ended({"parts": parts})["parts"]
    for _, step in groupby(parts, lambda part: part["type"] == "step-start"):
        said: list[TextPart | ToolCallPart] = []
        results = []
        for part in step:
            if part["type"] == "text" and part["text"].strip():
                said.append(TextPart(part["text"]))
            elif "toolCallId" in part and not part.get("providerExecuted"):
                name = part.get("toolName") or part["type"].removeprefix("tool-")
                arguments = part["input"] if isinstance(part.get("input"), dict) else {}
                said.append(ToolCallPart(name, arguments, part["toolCallId"]))
                results.append(_result(name, part))
        if said:
            yield ModelResponse(said)
        if results:
            yield ModelRequest(results)


def _result(name: str, part: Part) -> ToolReturnPart:
    call_id, output = part["toolCallId"], part.get("output")
    if part["state"] == "output-denied":
        reason = (part.get("approval") or {}).get("reason") or ToolDenied().message
        return ToolReturnPart(name, reason, call_id, outcome="denied")
    if part["state"] != "output-available":
        return ToolReturnPart(name, part.get("errorText") or NO_RESULT, call_id, outcome="failed")
    text = output if isinstance(output, str) else dumps(output)
    return ToolReturnPart(name, _cut(text, _RESULT_MAX_CHARACTERS), call_id)


def _characters(turns: list[ModelMessage]) -> int:
    parts = [part for turn in turns for part in turn.parts]
    calls = [part.args_as_json_str() for part in parts if isinstance(part, ToolCallPart)]
    texts = [str(part.content) for part in parts if isinstance(part, TextPart | ToolReturnPart)]
    return sum(map(len, calls + texts))
