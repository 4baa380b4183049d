"""The notes on an agent's steps. Operators read them, so they have no text of a user or a model."""

import json
import re
import time
from collections.abc import Sequence

from .._json import join_surrogates
from .._writes import NOTE_MAX_BYTES
from ._usage import Usage

_CLASS = re.compile(r"_*([A-Za-z]\w{0,39})", re.ASCII)


def class_of(error: BaseException) -> str:
    match = _CLASS.match(type(error).__name__)
    return match[1] if match else "Exception"


def note(
    began: float,
    *,
    model: str | None = None,
    tool: str | None = None,
    usage: Sequence[Usage] = (),
    error: str | None = None,
) -> str:
    """Returns the note for work that has begun at this `time.monotonic()`.

    `tool` is empty for a tool that the agent lacks, and `error` is a class.
    """
    rest: dict[str, object] = {"ms": round((time.monotonic() - began) * 1000)}
    if usage:
        rest["in"] = sum(each["inputTokens"] for each in usage)
        rest["out"] = sum(each["outputTokens"] for each in usage)
    if any(each.get("estimated") for each in usage):
        rest["estimated"] = True
    if error:
        rest["error"] = error
    names = {key: name for key, name in (("model", model), ("tool", tool)) if name is not None}
    for most in range(NOTE_MAX_BYTES, 0, -1):
        short = {key: _short(name, most) for key, name in names.items()}
        text = json.dumps(short | rest, ensure_ascii=False, separators=(",", ":"))
        if len(text.encode()) <= NOTE_MAX_BYTES:
            return text
    return ""


def _short(name: str, most: int) -> str:
    return join_surrogates(name[:most]) + ("…" if len(name) > most else "")
