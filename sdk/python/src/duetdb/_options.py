"""Checks keyword arguments."""

from collections.abc import Callable, Iterable, Mapping
from numbers import Integral, Real
from ssl import SSLContext
from typing import Any, TypedDict, TypeVar

T = TypeVar("T")

# The types of each option, and their name in an error.
_TEXT: tuple[Any, str] = (str, "a str")
_NUMBER: tuple[Any, str] = (Real, "a number")
_TYPES: dict[str, tuple[Any, str]] = {
    "after": _TEXT,
    "as_user": (str, "the name of a user"),
    "columns": (Iterable, "a list of names"),
    "concurrency": (Integral, "an int"),
    "files": (Mapping, "a dict of Upload"),
    "grace_seconds": _NUMBER,
    "idempotency_key": _TEXT,
    "last": (Integral, "an int"),
    "lease_seconds": _NUMBER,
    "max_seconds": _NUMBER,
    "namespace": _TEXT,
    "password": _TEXT,
    "retry_for": _NUMBER,
    "ssl": (SSLContext, "an SSLContext"),
    "stop_between_steps": (bool, "True or False"),
    "timeout": _NUMBER,
    "timeout_seconds": _NUMBER,
    "token": ((str, Callable), "a str or a function"),
    "user": _TEXT,
    "vectors": _TEXT,
    "where": ((Mapping, str), "a dict or a str"),
}


class UserOption(TypedDict, total=False):
    """The user for whom a call runs."""

    #: Uses the rows and rights of this user. None and "" are errors.
    as_user: str


def check_options(given: Mapping[str, object], known: type) -> None:
    """Raises TypeError for a misspelt argument, which would otherwise be ignored."""
    if unknown := given.keys() - known.__annotations__.keys():
        names = ", ".join(known.__annotations__)
        raise TypeError(f"unknown argument {min(unknown)!r}; the options are {names}")
    check_values(**given)


def check_values(**given: Any) -> None:
    """Raises TypeError or ValueError for an option that has no meaning.

    None is the default, except for `as_user`: a missing name must not select the caller's rights.
    """
    for name, value in given.items():
        if name == "as_user" and value in (None, ""):
            raise ValueError(f"as_user is empty ({value!r}); pass a name, or leave the option out")
        if value is None:
            continue
        types, expected = _TYPES[name]
        # A bool is also an int, and a str is also an iterable.
        is_misread = isinstance(value, str if types is Iterable else bool) and types is not bool
        if not isinstance(value, types) or is_misread:
            raise TypeError(f"{name} must be {expected}, not {type(value).__name__}")
        if isinstance(value, Real) and value != value:
            raise ValueError(f"{name} must not be NaN")
        if name == "timeout" and value < 0:
            raise ValueError(f"timeout must not be negative, but is {value}")


def or_default(value: T | None, default: T) -> T:
    """Returns the value of an option, which may be 0."""
    return default if value is None else value
