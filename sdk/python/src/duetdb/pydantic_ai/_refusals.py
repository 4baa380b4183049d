"""Changes a request that a provider has refused, so that the call can be repeated at once."""

import re
import sys
from dataclasses import replace
from itertools import count
from typing import Any, TypedDict

from pydantic_ai.exceptions import ModelAPIError, RetryModelRequest, UserError
from pydantic_ai.messages import (
    BinaryContent,
    ModelMessage,
    ModelResponse,
    TextPart,
    ThinkingPart,
    ToolCallPart,
    ToolReturnPart,
    UserPromptPart,
)
from pydantic_ai.models import Model, ModelRequestContext

from ._failures import TooLong, delay_of, is_overflow, members, status_of
from ._history import REASONING_FIELDS
from ._shorten import fitted_with_summary, size, with_parts

_REFUSING_STATUSES = (400, 404, 415, 422)
# llama.cpp refuses an image with the status 500.
_ABOUT_FILES = re.compile("image|vision|multimodal|binary content", re.IGNORECASE)
_ABOUT_SIGNATURES = re.compile("thinking|signature|reasoning|item", re.IGNORECASE)
_ABOUT_CALL_IDS = re.compile(r"(tool.use|call)\W{0,2}_?ids?\b", re.IGNORECASE)


class Remedies(TypedDict, total=False):
    """The changes that a provider has needed. The later turns of the answer begin with them."""

    #: The most characters of the history.
    characters: int
    #: True if the history has no images and PDFs.
    no_files: bool
    #: The number of this answer's first responses that have no signed reasoning and no item ids.
    unsigned: int
    #: True if each turn with calls has reasoning, even if that is empty.
    reasoned: bool
    #: True if numbers replace the ids of calls, which may be those of another provider.
    numbered: bool


class Requests:
    """The requests of one run."""

    def __init__(self) -> None:
        self.remedies: Remedies = {}
        # The latest request before any change: its history, and the question with what follows it.
        self._earlier: list[ModelMessage] = []
        self._own: list[ModelMessage] = []
        self._models: list[Model] = []

    def prepare(self, request: ModelRequestContext, run_id: str | None) -> list[ModelMessage]:
        """Returns the messages to send."""
        at = _question_at(request.messages, run_id)
        self._models, messages = models_of(request.model), request.messages
        self._own = with_parts(messages[at : at + 1], _as_text) + messages[at + 1 :]
        self._earlier = with_parts(messages[:at], lambda it: _as_text(self._if_wanted(it)))
        return self._messages(self.remedies)

    def repeat(self, error: Exception) -> None:
        """Raises RetryModelRequest if another request may succeed, or TooLong if none can."""
        sent = self._messages(self.remedies)
        for remedy in self._candidates(error):
            if _outline(self._messages(self.remedies | remedy)) != _outline(sent):
                self.remedies = self.remedies | remedy
                raise RetryModelRequest from error
        # Another model of a `FallbackModel` may take the request later.
        if all(map(is_overflow, members(error))) or (is_overflow(error) and not delay_of(error)):
            what = "question is" if len(self._own) == 1 else "answer has become"
            raise TooLong(f"the {what} too long for the model") from error

    def _candidates(self, error: Exception) -> list[Remedies]:
        characters = size(self._history(self.remedies))
        characters = min(characters, self.remedies.get("characters", characters))
        halved: list[Remedies] = [{"characters": characters // 2}, {"characters": 0}]
        if any(status_of(each) == 413 for each in members(error)):
            return [{"no_files": True}, *halved]
        if is_overflow(error):
            return halved
        if not (texts := " ".join(str(each) for each in members(error) if _is_refusal(each))):
            return []
        responses = sum(isinstance(message, ModelResponse) for message in self._own)
        remedies: list[Remedies] = [{"no_files": True}, {"unsigned": responses}]
        if _ABOUT_SIGNATURES.search(texts):
            remedies.reverse()
        if "reasoning_content" in texts:
            remedies.insert(0, {"reasoned": True})
        if _ABOUT_CALL_IDS.search(texts):
            remedies.insert(0, {"numbered": True})
        return remedies

    def _history(self, remedies: Remedies) -> list[ModelMessage]:
        history = self._earlier
        if remedies.get("no_files"):
            history = with_parts(history, _without_files)
        if "characters" in remedies:
            history = fitted_with_summary(history, remedies["characters"])
        return history

    def _messages(self, remedies: Remedies) -> list[ModelMessage]:
        messages, unsigned = self._history(remedies)[:], remedies.get("unsigned", 0)
        for message in self._own:
            is_unsigned = isinstance(message, ModelResponse) and (unsigned := unsigned - 1) >= 0
            messages += with_parts([message], _unsigned) if is_unsigned else [message]
        if remedies.get("numbered"):
            messages = _numbered(messages)
        return list(map(self._reasoned, messages)) if remedies.get("reasoned") else messages

    def _if_wanted(self, part: object) -> object:
        """Returns None for earlier reasoning that the model would get as a text of the answer."""
        if not isinstance(part, ThinkingPart):
            return part
        return part if any(_takes_back(model, part) for model in self._models) else None

    def _reasoned(self, message: ModelMessage) -> ModelMessage:
        if not (isinstance(message, ModelResponse) and message.tool_calls) or message.thinking:
            return message
        empty = ThinkingPart("", id=REASONING_FIELDS[0], provider_name=self._models[0].system)
        return replace(message, parts=[empty, *message.parts])


def models_of(model: Model) -> list[Model]:
    """Returns the models behind wrappers and fallbacks."""
    if wrapped := getattr(model, "wrapped", None):
        return models_of(wrapped)
    return [it for each in getattr(model, "models", ()) for it in models_of(each)] or [model]


def is_openai(model: Model, class_name: str) -> bool:
    # A program that has such a model has imported this module, which needs a further package.
    openai = sys.modules.get("pydantic_ai.models.openai")
    return openai is not None and isinstance(model, getattr(openai, class_name))


def _takes_back(model: Model, part: ThinkingPart) -> bool:
    if is_openai(model, "OpenAIResponsesModel"):
        return False
    if model.profile.get("openai_chat_send_back_thinking_parts") == "field":
        return True
    return part.provider_name == model.system and part.id in REASONING_FIELDS


def _question_at(messages: list[ModelMessage], run_id: str | None) -> int:
    """Returns the position of the question, also if a hook of the agent has rebuilt it."""
    questions = [
        at
        for at, message in enumerate(messages)
        if any(isinstance(part, UserPromptPart) for part in message.parts)
        and not any(isinstance(part, ToolReturnPart) for part in message.parts)
    ]
    own = (at for at in questions if messages[at].run_id == run_id)
    return next(own, questions[-1] if questions else 0)


def _as_text(part: Any) -> Any:
    """The agent's hooks get each question as a list. The model gets a single text as a string."""
    match part:
        case UserPromptPart(content=[str(text)]):
            return replace(part, content=text)
    return part


def _is_refusal(error: BaseException) -> bool:
    if status_of(error) in _REFUSING_STATUSES or isinstance(error, UserError | NotImplementedError):
        return True
    if isinstance(error, ModelAPIError):
        # Its own text has the name of the model, which can contain these words.
        is_passing = status_of(error) == 429 or error.retry_after is not None
        return not is_passing and bool(_ABOUT_FILES.search(str(error.body)))
    return isinstance(error, RuntimeError) and bool(_ABOUT_FILES.search(str(error)))


def _without_files(part: Any) -> Any:
    if not (isinstance(part, UserPromptPart | ToolReturnPart) and isinstance(part.content, list)):
        return part
    note = "(A file is attached, but you cannot read it.)"
    return replace(
        part, content=[note if isinstance(it, BinaryContent) else it for it in part.content]
    )


def _unsigned(part: Any) -> Any:
    if isinstance(part, ThinkingPart):
        return part if part.id in REASONING_FIELDS and not part.signature else None
    if isinstance(part, TextPart | ToolCallPart):
        return replace(part, id=None, provider_details=None)
    return part


def _numbered(messages: list[ModelMessage]) -> list[ModelMessage]:
    numbers, ids = count(1), {}

    def change(part: Any) -> Any:
        if isinstance(part, ToolCallPart):
            # Mistral demands exactly nine letters or digits.
            ids[part.tool_call_id] = f"call{next(numbers):05}"
        if isinstance(part, ToolCallPart | ToolReturnPart):
            return replace(part, tool_call_id=ids.get(part.tool_call_id, part.tool_call_id))
        return part

    return with_parts(messages, change)


def _outline(messages: list[ModelMessage]) -> list[object]:
    """Returns the parts without the times at which notes were made."""
    return [vars(part) | {"timestamp": None} for message in messages for part in message.parts]
