"""Shows what the agent makes of the model's output, because validators can change or refuse it."""

from contextlib import suppress
from typing import Any

from pydantic_ai.messages import BinaryContent
from pydantic_core import to_json, to_jsonable_python

from .._json import join_surrogates, loads
from .._parts import ChatMessage, Part


def without_draft(message: ChatMessage) -> ChatMessage:
    """Returns a message without the text of its last turn."""
    earlier, turn = _split(message)
    return message | {"parts": earlier + [part for part in turn if part["type"] != "text"]}


def without_input(message: ChatMessage, call_id: str) -> ChatMessage:
    """Returns a message without the input of a call in its last turn."""
    earlier, turn = _split(message)
    turn = [part | {"input": {}} if part.get("toolCallId") == call_id else part for part in turn]
    return message | {"parts": earlier + turn}


def with_text(message: ChatMessage, output: object, is_validated: bool) -> ChatMessage:
    """Returns a message whose last turn has the output instead of the text that it was made of."""
    earlier, turn = _split(message)
    texts = [at for at, part in enumerate(turn) if part["type"] == "text"]
    # pydantic-ai does not count what the model says before it uses a tool of its provider.
    last_tool = max((at for at, part in enumerate(turn) if part.get("providerExecuted")), default=0)
    texts = [at for at in texts if at >= last_tool] or texts
    draft = "".join(turn[at]["text"] for at in texts)
    text = _text(output, draft) if is_validated or isinstance(output, str) else draft
    if text == draft:
        return message
    parts = [part for at, part in enumerate(turn) if at not in texts]
    return message | {"parts": [*earlier, *parts, _text_part(text)]}


def with_call(message: ChatMessage, output: object, call_id: str, given: Any) -> ChatMessage:
    """Returns a message with the output of a call. `given` is its input, if that was hidden."""
    earlier, turn = _split(message)
    if given is not None:
        value = _plain(output)
        # pydantic-ai wraps an output that is no object.
        is_wrapped = list(given) == ["response"] and not (
            isinstance(value, dict) and "response" in value
        )
        shown = {
            "input": value if isinstance(value, dict) and not is_wrapped else {"response": value}
        }
        turn = [part | shown if part.get("toolCallId") == call_id else part for part in turn]
    text = [_text_part(output)] if isinstance(output, str) else []
    return message | {"parts": earlier + turn + text}


def _split(message: ChatMessage) -> tuple[list[Part], list[Part]]:
    parts = message["parts"]
    start = max((at for at, part in enumerate(parts) if part["type"] == "step-start"), default=0)
    return parts[:start], parts[start:]


def _text(output: object, draft: str) -> str:
    if isinstance(output, str | None):
        return output or ""
    if isinstance(output, BinaryContent):
        return draft
    with suppress(ValueError):
        if loads(draft) == _plain(output):
            return draft
    return to_json(_plain(output)).decode()


def _plain(output: object) -> Any:
    return to_jsonable_python(output, fallback=str, bytes_mode="base64", inf_nan_mode="null")


def _text_part(text: str) -> Part:
    return {"type": "text", "text": join_surrogates(text), "state": "done"}
