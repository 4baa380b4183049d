"""The column `chunks` of tokens. The rows of an attempt together have one chunk in each line."""

import json
import math
import re
from collections.abc import Mapping
from dataclasses import asdict
from enum import Enum
from itertools import groupby
from typing import Any, Protocol, TypeAlias

from ._json import Json, dumps, join_surrogates, loads
from ._parts import ChatMessage, MessageBuilder, Part, empty_message
from ._values import File, encode

# The field with the new text, by the type of the chunk.
_DELTAS = {"text-delta": "delta", "reasoning-delta": "delta", "tool-input-delta": "inputTextDelta"}
_TIMEOUT = re.compile("timeout|timed out", re.IGNORECASE)
# Only in these fields of a chunk is null a value.
_NULLABLE = ("input", "output", "data")


class _Model(Protocol):
    def model_dump(self, *, by_alias: bool) -> dict[str, Any]: ...


#: A `UIMessageChunk` of the AI SDK: its JSON, or a pydantic model of it.
Chunk: TypeAlias = Mapping[str, Any] | _Model


class Unset(Enum):
    """The default of an argument for which None has a meaning."""

    UNSET = 0


class Chunks:
    """Checks the chunks of one stream, and builds their message."""

    def __init__(self, message: ChatMessage | None) -> None:
        first = empty_message() if message is None else _plain(message)
        if not isinstance(first, dict) or not isinstance(first.get("parts"), list):
            raise TypeError("message must be None, or a dict with a list of `parts`")
        #: The first chunk of the stream, which tells a page what the others continue.
        self.begin: Part = {"type": "begin", "message": first}
        self._builder = MessageBuilder(first)

    @property
    def message(self) -> ChatMessage:
        """The message so far. Half a character, which no column accepts, is replaced."""
        return dict(loads(join_surrogates(dumps(self._builder.message))))

    def add(self, token: object) -> Part:
        """Returns a copy of the chunk. Raises RuntimeError if it reports a failure."""
        chunk = to_chunk(token)
        kind = chunk["type"]
        if kind == "error":
            raise RuntimeError(f"the model has failed: {chunk.get('errorText')}")
        if kind == "finish" and chunk.get("finishReason") == "error":
            raise RuntimeError("the model has failed: its answer has ended with an error")
        if kind == "abort" and _TIMEOUT.search(str(chunk.get("reason"))):
            raise RuntimeError(f"the model has failed: {chunk['reason']}")
        if kind in _DELTAS and not isinstance(chunk.get(_DELTAS[kind]), str):
            raise TypeError(f"a chunk {kind} has no {_DELTAS[kind]}")
        self._builder.add(chunk)
        return chunk


def to_chunk(token: object) -> Part:
    """Returns a chunk or a part as plain JSON. Raises TypeError if the token is none."""
    is_object = isinstance(token, Mapping) or hasattr(token, "model_dump")
    chunk = _plain(token) if is_object else {}
    if not isinstance(chunk.get("type"), str):
        raise not_a_token(token)
    return {name: each for name, each in chunk.items() if each is not None or name in _NULLABLE}


def not_a_token(token: object) -> TypeError:
    kind = type(token).__name__
    return TypeError(f"each token must be a str, or each a chunk of the AI SDK; this one is {kind}")


def to_cells(chunks: list[Part]) -> tuple[str, str]:
    """Returns the text and the lines of some chunks. Successive deltas share a line."""
    joined: list[Part] = []
    runs = groupby(chunks, lambda each: (each["type"], each.get("id"), each.get("toolCallId")))
    for (kind, _, _), members in runs:
        run = list(members)
        if field := _DELTAS.get(kind):
            fields = {name: value for each in run for name, value in each.items()}
            run = [fields | {field: "".join(each[field] for each in run)}]
        joined += run
    text = "".join(each["delta"] for each in joined if each["type"] == "text-delta")
    # As an escape, half of a character reaches the page, which joins it with the other half.
    return text, "".join(json.dumps(each, separators=(",", ":")) + "\n" for each in joined)


def _plain(value: Any) -> Any:
    """Returns a copy as JSON. The cells of a row have the form that they have as parameters."""
    match value:
        case None | str() | int():
            return value
        case float():
            return value if math.isfinite(value) else None
        case Mapping():
            return {str(name): _plain(each) for name, each in value.items()}
        case list() | tuple():
            return [_plain(each) for each in value]
        case File():
            return asdict(value)
        case Json():
            return _plain(value.value)
    if hasattr(value, "model_dump"):
        return _plain(value.model_dump(mode="json", by_alias=True))
    return loads(encode(value)[0])
