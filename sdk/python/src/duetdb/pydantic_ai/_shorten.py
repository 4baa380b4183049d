"""Fits messages into a number of characters. It cuts long texts before it drops any message."""

import re
from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import Any

from pydantic_ai.messages import (
    ModelMessage,
    ModelRequest,
    ModelResponse,
    TextPart,
    ThinkingPart,
    ToolCallPart,
    ToolReturnPart,
    UserPromptPart,
)

from .._json import dumps

#: Messages are dropped instead of cutting their texts below this.
TEXT_MIN_CHARACTERS = 2000
#: The start of the message with a summary.
INTRODUCTION = "(A summary of the earlier messages of this chat:)\n"
_LEFT_OUT = "(Earlier messages are left out.)"
_CUT = re.compile(r" \((\d{1,12}) more characters are left out\.\)$")
# The parts that a conversation consists of. Others, such as system prompts, always stay.
_SPOKEN = (UserPromptPart, ToolReturnPart, TextPart, ThinkingPart, ToolCallPart)


def cut(value: Any, characters: int) -> Any:
    """Returns a copy in which a note replaces the rest of each longer text."""
    if isinstance(value, dict):
        return {name: cut(each, characters) for name, each in value.items()}
    if isinstance(value, list):
        return [cut(each, characters) for each in value]
    if not isinstance(value, str) or len(value) <= characters:
        return value
    note = _CUT.search(value[-60:])
    rest = len(value) - characters + (int(note[1]) - len(note[0]) if note else 0)
    return f"{value[:characters]} ({rest} more characters are left out.)"


def cut_input(given: dict[str, Any], characters: int) -> Any:
    """Same as `cut`, but also for many short values. Providers demand that it stays an object."""
    return {
        name: each if _size(each) <= 2 * characters else cut(dumps(each), characters)
        for name, each in cut(given, characters).items()
    }


def size(messages: Iterable[ModelMessage]) -> int:
    """Returns the characters of a conversation. A file counts as one."""
    parts = (part for message in messages for part in message.parts if isinstance(part, _SPOKEN))
    return sum(_size(it.args if isinstance(it, ToolCallPart) else it.content) for it in parts)


def _size(value: object) -> int:
    if isinstance(value, dict):
        return _size([*value, *value.values()])
    if isinstance(value, list | tuple):
        return sum(map(_size, value))
    return len(str(value)) if isinstance(value, str | int | float) else 1


def with_parts(
    messages: Iterable[ModelMessage], change: Callable[[Any], Any]
) -> list[ModelMessage]:
    """Returns copies with changed parts. None removes a part, and no message stays empty."""
    changed: list[Any] = list(messages)
    changed = [replace(it, parts=list(filter(None, map(change, it.parts)))) for it in changed]
    return [message for message in changed if message.parts]


def shortened(messages: Iterable[ModelMessage], characters: int) -> list[ModelMessage]:
    """Returns copies in which no text is longer."""

    def change(part: Any) -> Any:
        if isinstance(part, ToolCallPart):
            return replace(part, args=cut_input(part.args_as_dict(), characters))
        if isinstance(part, UserPromptPart | ToolReturnPart | TextPart | ThinkingPart):
            return replace(part, content=cut(part.content, characters))
        return part

    return with_parts(messages, change)


def fitted(messages: list[ModelMessage], characters: int) -> list[ModelMessage]:
    """Returns as much of a history as fits. The user begins it, as some providers demand."""
    kept, limit = messages, characters
    while size(kept) > characters:
        kept = shortened(messages, max(limit, TEXT_MIN_CHARACTERS))
        if limit <= TEXT_MIN_CHARACTERS:
            break
        limit //= 2
    start, excess = 0, size(kept) - characters
    while start < len(kept) and (excess > 0 or _has_results(kept[start])):
        excess -= size([kept[start]])
        start += 1
    if not (start or (kept and isinstance(kept[0], ModelResponse))):
        return kept
    requests = [message for message in kept[:start] if isinstance(message, ModelRequest)]
    standing = with_parts(requests, lambda part: None if isinstance(part, _SPOKEN) else part)
    has_room = kept[start:] or characters >= len(_LEFT_OUT)
    note = [ModelRequest([UserPromptPart(_LEFT_OUT)])] if has_room else []
    return [*standing, *note, *kept[start:]]


def fitted_with_summary(messages: list[ModelMessage], characters: int) -> list[ModelMessage]:
    """Same as `fitted`, but a summary at the start stays, with at most half of the characters."""
    first: Any = messages[0] if messages else ModelRequest([])
    at = next((at for at, part in enumerate(first.parts) if _is_summary(part)), None)
    if at is None:
        return fitted(messages, characters)
    *before, summary = first.parts[: at + 1]
    text = INTRODUCTION + cut(summary.content.removeprefix(INTRODUCTION), characters // 2)
    kept = [replace(summary, content=text)] if len(text) <= characters else []
    lead = with_parts([replace(first, parts=before + kept)], lambda part: part)
    rest = with_parts([replace(first, parts=first.parts[at + 1 :])], lambda part: part)
    return lead + fitted(rest + messages[1:], characters - size(lead))


def _is_summary(part: object) -> bool:
    content = part.content if isinstance(part, UserPromptPart) else None
    return isinstance(content, str) and content.startswith(INTRODUCTION)


def _has_results(message: ModelMessage) -> bool:
    return any(isinstance(part, ToolReturnPart) for part in message.parts)
