"""The members of a race, and its result."""

import math
import re
from collections.abc import Mapping, Sequence
from numbers import Real
from typing import Any, NamedTuple, TypedDict

from ._children import Child

_STORED_MEMBER = re.compile(r"((?:.*/)?race:.*)/[^/]*", re.DOTALL)


class RaceMember(TypedDict, total=False):
    """Describes one wait of a race. It has exactly one of these keys."""

    #: The name of a signal.
    signal: str
    seconds: float
    #: At least one result of `job.spawn`.
    children: Sequence[Child]


class Winner(NamedTuple):
    """The member of a race that has finished first."""

    name: str
    #: What `wait_for_signal`, `sleep` or `join` would return.
    value: Any


def checked(members: Mapping[str, RaceMember]) -> dict[str, RaceMember]:
    """Returns a copy of the members. Raises TypeError or ValueError if one describes no wait."""
    if not isinstance(members, Mapping):
        raise TypeError(f"the members of a race must be a dict, not {type(members).__name__}")
    if not members:
        raise ValueError('a race must have a member, as in {"ok": {"signal": "ok"}}')
    return {name: _member(name, member) for name, member in members.items()}


def _member(name: object, member: object) -> RaceMember:
    if not isinstance(name, str):
        raise TypeError(f"the name of a member must be a str, not {type(name).__name__}")
    match list(member.items()) if isinstance(member, Mapping) else None:
        case [("signal", str() as signal)]:
            return {"signal": signal}
        case [("seconds", Real() as seconds)] if not isinstance(seconds, bool):
            if not math.isfinite(seconds):
                raise ValueError(
                    f"the seconds of the member {name!r} must be finite, not {seconds}"
                )
            return {"seconds": float(seconds)}
        case [("children", [*children])] if all(isinstance(each, Child) for each in children):
            if not children:
                raise ValueError(f"the member {name!r} must have at least one child")
            return {"children": children}
    given = "" if isinstance(member, Mapping) else f", but its type is {type(member).__name__}"
    raise TypeError(
        f"the member {name!r} must be a dict with exactly one of `signal` (a str), `seconds` "
        f"(a number) and `children` (a list of results of job.spawn){given}"
    )


def call_of(record: str) -> str:
    """Returns the name of the race that a stored wait is a member of, or else its own name."""
    member = _STORED_MEMBER.fullmatch(record)
    return member[1] if member else record
