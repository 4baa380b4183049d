"""Builds a message of the AI SDK from its chunks, as the TypeScript SDK does on a page."""

import re
from typing import Any, TypeAlias

#: A `UIMessage` of the AI SDK as JSON, with `id`, `role` and `parts`.
ChatMessage: TypeAlias = dict[str, Any]
#: A part of a message, or a chunk.
Part: TypeAlias = dict[str, Any]

NO_RESULT = "The answer has ended without a result."

# The chunks that have the same fields as their parts.
_WHOLE = re.compile(r"data-|source-|(file|reasoning-file|custom|steering-message)$")
_TEXT = re.compile(r"(text|reasoning)-(start|delta|end)$")


def empty_message() -> ChatMessage:
    return {"id": "", "role": "assistant", "parts": []}


def text_of(message: ChatMessage) -> str:
    """Returns the text of a message, without its reasoning."""
    return "".join(part["text"] for part in message["parts"] if part["type"] == "text")


def ended(message: ChatMessage) -> ChatMessage:
    """Returns a message in which no text grows any more, and each call has an outcome."""
    return message | {"parts": [_ended(part) for part in message["parts"]]}


def _ended(part: Part) -> Part:
    approval = part.get("approval") or {}
    match part.get("state"):
        case "streaming":
            return part | {"state": "done"}
        case "approval-requested" | "approval-responded" if not approval.get("approved"):
            return part | {"state": "output-denied", "approval": approval | {"approved": False}}
        case "approval-responded" | "input-available" | "input-streaming":
            failure = {"state": "output-error", "errorText": NO_RESULT}
            return {"input": {}} | _without(part, "rawInput", "inputEncoding") | failure
    return part


class MessageBuilder:
    """Continues a message, which it does not change. An unfinished input stays unparsed."""

    def __init__(self, message: ChatMessage) -> None:
        self._fields = dict(message)
        self._parts: list[Part] = list(message["parts"])
        # The positions of the texts that grow, by their types and ids.
        self._growing: dict[tuple[str, object], int] = {}

    @property
    def message(self) -> ChatMessage:
        return self._fields | {"parts": self._parts[:]}

    def add(self, chunk: Part) -> None:
        """Raises ValueError if the chunk continues a missing part. Ignores unknown types."""
        kind = chunk["type"]
        if kind == "start-step":
            self._parts.append({"type": "step-start"})
        elif kind == "reset-step":
            del self._parts[self._step_start() :]
            self._growing.clear()
        elif chunk.get("transient"):
            pass
        elif _WHOLE.match(kind):
            replaces = kind.startswith("data-") and chunk.get("id") is not None
            self._put(self._last(type=kind, id=chunk["id"]) if replaces else -1, chunk)
        elif _TEXT.match(kind):
            self._add_text(chunk)
        elif kind.startswith("tool-"):
            self._add_tool(chunk)
        else:
            self._fields |= _picked(chunk, id="messageId")
            if (metadata := chunk.get("messageMetadata")) is not None:
                self._fields["metadata"] = _merged(self._fields.get("metadata"), metadata)

    def call(self, call_id: str) -> Part | None:
        """Returns the part of a call in the model's last step."""
        at = self._last(toolCallId=call_id)
        return self._parts[at] if at >= self._step_start() else None

    def _add_text(self, chunk: Part) -> None:
        kind, event = chunk["type"].split("-")
        key = (kind, chunk.get("id"))
        if event == "start":
            self._growing[key] = len(self._parts)
            named = _picked(chunk, "id") if kind == "reasoning" else {}
            self._parts.append({"type": kind, "text": ""} | named)
        at = self._growing.pop(key, -1) if event == "end" else self._growing.get(key, -1)
        part = self._part(at, chunk) | _picked(chunk, "providerMetadata", "citations")
        state = "done" if event == "end" else "streaming"
        self._put(at, part | {"text": part["text"] + chunk.get("delta", ""), "state": state})

    def _add_tool(self, chunk: Part) -> None:
        if "toolCallId" in chunk:
            at = self._last(toolCallId=chunk["toolCallId"])
        else:
            ids = enumerate((part.get("approval") or {}).get("id", "") for part in self._parts)
            at = max((at for at, each in ids if each == chunk.get("approvalId")), default=-1)
        part: Part = {}
        # Another step of the model can use the id of an earlier call.
        if "toolName" in chunk and at < self._step_start():
            at = -1
        else:
            part = self._part(at, chunk)
        if "toolName" in chunk:
            is_dynamic = chunk.get("dynamic") or part.get("type") == "dynamic-tool"
            dynamic = {"type": "dynamic-tool", "toolName": chunk["toolName"]}
            part = part | (dynamic if is_dynamic else {"type": f"tool-{chunk['toolName']}"})
        if changed := _changed_call(part, chunk):
            side = "result" if re.search("^tool-output|error$", chunk["type"]) else "call"
            common = _picked(chunk, "toolCallId", "title", "toolMetadata", "providerExecuted")
            provided = _picked(chunk, **{f"{side}ProviderMetadata": "providerMetadata"})
            self._put(at, changed | common | provided)

    def _step_start(self) -> int:
        return self._last(type="step-start") + 1

    def _last(self, **fields: object) -> int:
        """Returns the position of the last part with these fields, or -1."""
        positions = reversed(range(len(self._parts)))
        return next((at for at in positions if fields.items() <= self._parts[at].items()), -1)

    def _part(self, at: int, chunk: Part) -> Part:
        if at < 0:
            raise ValueError(
                f"a chunk {chunk['type']} belongs to no part; "
                "if the stream continues a message, pass it as `message`"
            )
        return self._parts[at]

    def _put(self, at: int, part: Part) -> None:
        if at < 0:
            self._parts.append(part)
        else:
            self._parts[at] = part


def _changed_call(part: Part, chunk: Part) -> Part | None:
    state = chunk["type"].removeprefix("tool-")
    match state:
        case "input-start":
            return part | {"state": "input-streaming"} | _picked(chunk, "inputEncoding")
        case "input-delta":
            return part | {"rawInput": part.get("rawInput", "") + chunk["inputTextDelta"]}
        case "input-available" | "input-error":
            whole = _without(part, "input", "rawInput", "inputEncoding")
            state = "output-error" if state == "input-error" else state
            return whole | {"state": state} | _picked(chunk, "input", "errorText")
        case "approval-request":
            approval = _picked(
                chunk, id="approvalId", requestReason="reason", descriptor="approvalDescriptor"
            )
            approval |= _picked(chunk, "inputSchemaInput", "isAutomatic", "signature")
            return part | {"state": "approval-requested", "approval": approval}
        case "approval-response":
            approval = _without(part["approval"], "reason") | _picked(chunk, "approved", "reason")
            return part | {"state": "approval-responded", "approval": approval}
        case "output-available" | "output-error":
            result = ("output", "preliminary", "errorText")
            return _without(part, *result) | {"state": state} | _picked(chunk, *result)
        case "output-denied":
            return part | {"state": state}
    return None


def _picked(chunk: Part, *names: str, **renamed: str) -> Part:
    """Returns those of the named fields that the chunk has."""
    sources = {name: name for name in names} | renamed
    return {name: chunk[source] for name, source in sources.items() if source in chunk}


def _without(part: Part, *names: str) -> Part:
    return {name: value for name, value in part.items() if name not in names}


def _merged(old: object, new: object) -> object:
    """Merges objects at any depth. Other values replace the old ones."""
    if not (isinstance(old, dict) and isinstance(new, dict)):
        return new
    return old | {name: _merged(old.get(name), each) for name, each in new.items()}
