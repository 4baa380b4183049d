"""Errors of requests and of jobs, and exceptions with which a handler returns its message."""

from contextlib import suppress
from typing import Any

import httpx

# The server keeps this much of an error.
_DESCRIPTION_BYTES = 4096
_CAUSES_MAX = 8


class Error(Exception):
    """A request has failed. `code` is one of the codes in docs/errors.md."""

    #: Tells the cases of one code apart, such as "USER_MAX_BYTES", if the node has sent it.
    reason: str | None = None
    #: PostgreSQL's code for the error of a statement, such as "23505".
    sqlstate: str | None = None
    #: The table, column and constraint that the error is about, as far as they are known.
    table: str | None = None
    column: str | None = None
    constraint: str | None = None
    #: The seconds after which the node expects the request to succeed, if it has said so.
    retry_after: int | None = None
    # True if the response did not come from a node.
    _is_foreign = False

    def __init__(
        self,
        message: str,
        code: str = "",
        *,
        retryable: bool = False,
        maybe_applied: bool = False,
        details: dict[str, int] | None = None,
    ) -> None:
        super().__init__(message)
        self.code = code
        #: True if the same request may succeed later.
        self.retryable = retryable
        #: True if the request may have taken effect.
        self.maybe_applied = maybe_applied
        #: The `statement`, `line` and `column` of the error, as far as they are known.
        self.details = details or {}


class AuthenticationError(Error):
    """The credentials are missing, wrong or expired."""


class PermissionDenied(Error):
    """The user may not do this."""


class NotFound(Error):
    """A table, topic or file does not exist."""


class ConstraintViolation(Error):
    """A row violates a constraint of its table."""


class UniqueViolation(ConstraintViolation):
    """A primary or unique key exists already."""


class WriteConflict(Error):
    """The transaction was not committed, and can be repeated."""


class LeaseLost(Error):
    """The worker no longer holds the message."""


class Unavailable(Error):
    """No node has served the request in time. Check `maybe_applied`."""


class WaitTimeout(TimeoutError):
    """The signal or the children that a job has waited for did not arrive or end in time."""


class Cancelled(Exception):
    """The job is cancelled, so it begins no further step or wait."""


class Waiting(BaseException):
    """Ends the handler of a job that waits. `except Exception` does not catch it."""


class Reject(Exception):
    """Raised by a handler: the group gives the message up without another attempt."""


class RetryLater(Exception):
    """Raised by a handler: the message returns after `seconds`, and this attempt does not count.

    The delay is at most 12 hours.
    """

    def __init__(self, seconds: float) -> None:
        if not seconds >= 0:
            raise ValueError(f"the delay must not be negative, but is {seconds}")
        super().__init__(seconds)
        self.seconds = seconds


_CLASSES: dict[str, type[Error]] = {
    "MISSING_AUTHORIZATION": AuthenticationError,
    "TOKEN_EXPIRED": AuthenticationError,
    "INVALID_CREDENTIALS": AuthenticationError,
    "PERMISSION_DENIED": PermissionDenied,
    "FORBIDDEN": PermissionDenied,
    "NOT_FOUND": NotFound,
    "TABLE_NOT_FOUND": NotFound,
    "UNIQUE_VIOLATION": UniqueViolation,
    "NOT_NULL_VIOLATION": ConstraintViolation,
    "CHECK_VIOLATION": ConstraintViolation,
    "FOREIGN_KEY_VIOLATION": ConstraintViolation,
    "WRITE_CONFLICT": WriteConflict,
    "LEASE_LOST": LeaseLost,
}


def has_unknown_outcome(error: Error) -> bool:
    """Returns `maybe_applied`, unless that only says that earlier statements have committed."""
    return error.maybe_applied and ("committed" not in error.details or error.sqlstate == "08007")


def is_transient(error: BaseException) -> bool:
    """Returns true if a request has failed in a way that a repetition may cure."""
    if not isinstance(error, Error) or isinstance(error, AuthenticationError | PermissionDenied):
        return False
    return error.retryable or has_unknown_outcome(error)


def causes(error: BaseException) -> list[BaseException]:
    """Returns an exception with its first causes, and with its members if it is a group."""
    chain = [error]
    for each in chain:
        members = each.exceptions if isinstance(each, BaseExceptionGroup) else ()
        for cause in (*members, each.__cause__):
            is_new = all(cause is not known for known in chain)
            if cause is not None and is_new and len(chain) < _CAUSES_MAX:
                chain.append(cause)
    return chain


def describe(error: BaseException) -> str:
    """Returns a text that the server accepts, with any exception and its causes."""
    chain = causes(error)
    texts = [f"{type(each).__name__}: {_text(each)}".replace("\0", "\ufffd") for each in chain]
    parts = [text.encode(errors="replace") for text in texts]
    separator = b"; caused by "
    if len(separator.join(parts)) > _DESCRIPTION_BYTES:
        # A long text must leave room for its causes.
        parts = [part[: _DESCRIPTION_BYTES // len(parts) - len(separator)] for part in parts]
    return separator.join(parts).decode(errors="ignore")


def _text(error: BaseException) -> str:
    for convert in (str, repr):
        with suppress(BaseException):
            return convert(error)
    return "<its text cannot be printed>"


def from_body(body: dict[str, Any]) -> Error:
    """Returns the error in a body, which has any of the three forms that nodes send."""
    fields = body["error"] if isinstance(body["error"], dict) else body
    code, retryable = fields["code"], fields["retryable"]
    error = _CLASSES.get(code, Unavailable if retryable else Error)(
        fields.get("message") or fields["error"],
        code,
        retryable=retryable,
        maybe_applied=fields["maybe_applied"],
        details=fields.get("details"),
    )
    error.reason = fields.get("reason")
    error.sqlstate, error.table = fields.get("sqlstate"), fields.get("table")
    error.column, error.constraint = fields.get("column"), fields.get("constraint")
    return error


def from_response(response: httpx.Response) -> Error:
    """Returns the error in a response, which may come from a proxy instead of a node."""
    try:
        error = from_body(response.json())
        if wait := response.headers.get("Retry-After"):
            with suppress(ValueError):
                error.retry_after = int(wait)
        return error
    except (ValueError, KeyError, TypeError):
        return foreign(response, response.text)


def foreign(response: httpx.Response, text: str) -> Error:
    """Returns the error for a response that no node has sent. `text` is its body or type."""
    status = response.status_code
    message = f"{response.url} responded with HTTP {status}: {text[:200]!r}"
    if status >= 500 or status == 429:
        error: Error = Unavailable(message, retryable=True, maybe_applied=status >= 500)
    else:
        error = Error(message)
    error._is_foreign = True
    return error
