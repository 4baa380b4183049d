"""Tells what the failure of a model means for the question."""

import math
import re
from contextlib import suppress

from pydantic_ai.exceptions import ModelAPIError, ModelContextWindowExceededError, ModelHTTPError

from .._errors import Reject, RetryLater

#: The text for the user if `on_error` has none.
UNEXPLAINED = "An error occurred."
# The statuses below 500 after which another attempt can succeed.
_TRANSIENT_STATUSES = (408, 409, 429)
# pydantic-ai recognises only some of the providers' texts.
_OVERFLOW = re.compile(
    r"context[ _-]?(length|size|window|limit)|(prompt|input) (is )?too long|request_too_large"
    r"|maximum prompt length|model token limit|(input|prompt) token count|reduce the length"
    r"|max(imum)?.model.len|too many (input )?tokens|`inputs` tokens|range of input length",
    re.IGNORECASE,
)
# pydantic-ai reads Gemini's body only for its own interface, not for Chat Completions.
_RETRY_DELAY = re.compile(r"""retryDelay\W+(\d+(?:\.\d+)?)s""")


class Decline(Exception):
    """Ends the answer with this text as its error. The job is done, and leaves no dead letter."""

    def __init__(self, text: str) -> None:
        super().__init__(text)


class TooLong(Reject):
    """The model refuses a call even without the history. Users may see the text."""


def explain(error: Exception) -> str:
    """Returns a text for the user that has no details of a provider or a tool."""
    return str(error) if isinstance(error, TooLong) else UNEXPLAINED


def members(error: BaseException) -> list[BaseException]:
    """Returns the error of each model of a `FallbackModel`, or else the error itself."""
    if isinstance(error, BaseExceptionGroup):
        return [each for member in error.exceptions for each in members(member)]
    return [error]


def status_of(error: BaseException) -> int:
    return error.status_code if isinstance(error, ModelHTTPError) else 0


def is_overflow(error: BaseException) -> bool:
    """Returns true if the request was too long for the context of a model."""
    return any(
        isinstance(each, ModelContextWindowExceededError)
        or status_of(each) == 413
        or (
            isinstance(each, ModelAPIError)
            and status_of(each) not in _TRANSIENT_STATUSES
            and _OVERFLOW.search(f"{each} {each.body}")
        )
        for each in members(error)
    )


def reason_of(error: Exception) -> Exception:
    """Returns the exception with which the job's message returns to its group."""
    errors = members(error)
    if any(status_of(each) == 429 and _delay(each) is not None for each in errors):
        return RetryLater(max(delay_of(error) or 0, 1))
    if all(map(_is_final, errors)):
        return Reject("the provider has refused the request")
    return error


def delay_of(error: Exception) -> float | None:
    """Returns the seconds after which the first model is ready again, if any has said so."""
    delays = (_delay(each) for each in members(error) if not _is_final(each))
    return min((each for each in delays if each is not None), default=None)


def _is_final(error: BaseException) -> bool:
    return 400 <= status_of(error) < 500 and status_of(error) not in _TRANSIENT_STATUSES


def _delay(error: BaseException) -> float | None:
    if not isinstance(error, ModelAPIError):
        return None
    if error.retry_after is not None:
        return error.retry_after
    if found := _RETRY_DELAY.search(str(error.body)):
        return float(found[1])
    # pydantic-ai takes only whole seconds.
    with suppress(ValueError):
        seconds = float((getattr(error, "headers", None) or {}).get("retry-after", ""))
        return seconds if 0 <= seconds < math.inf else None
    return None
