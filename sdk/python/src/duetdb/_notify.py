"""Sends signals and cancels to the messages of a key, and reads the states of their jobs."""

from dataclasses import dataclass
from decimal import Decimal
from numbers import Integral
from typing import Any, Literal, TypeAlias
from uuid import UUID

from ._api import Api, new_key
from ._json import json_text
from ._options import check_values
from ._sql import Statement, qualified, statement

Key: TypeAlias = str | int | float | Decimal | UUID


@dataclass(frozen=True)
class JobStatus:
    """The state of a message in one consumer group."""

    group: str
    partition: int
    offset: int
    #: A job is also "queued" between two attempts, and "failed" once its group has given it up.
    state: Literal["queued", "running", "waiting", "failed"]
    #: The primary key of the message's row as JSON, or None if the caller can see no such row.
    row_key: dict[str, Any] | None


async def signal(api: Api, topic: str, key: Key, name: str, value: object, user: str | None) -> int:
    """Sends SIGNAL, and returns the number of messages that it has reached."""
    if not isinstance(name, str):
        raise TypeError(f"the name must be a str, not {type(name).__name__}")
    sql = f"SIGNAL {qualified(api.name(topic))} KEY $1 NAME $2 VALUE $3"
    text = json_text(value, f"the value of the signal {name!r}")
    return await _send(api, sql, [_key_text(key), name, text], user)


async def cancel(api: Api, topic: str, key: Key, user: str | None) -> int:
    """Sends CANCEL, and returns the number of messages that it has reached."""
    return await _send(api, f"CANCEL {qualified(api.name(topic))} KEY $1", [_key_text(key)], user)


async def jobs(api: Api, topic: str, key: Key, user: str | None) -> list[JobStatus]:
    """Sends SHOW JOBS, and returns its rows."""
    show = _for_user(f"SHOW JOBS {qualified(api.name(topic))} KEY $1", [_key_text(key)], user)
    return [
        JobStatus(row["group"], row["partition_id"], row["offset"], row["state"], row["row_key"])
        for row in await api.result(api.request(show, {}))
    ]


async def _send(api: Api, sql: str, params: list[str], user: str | None) -> int:
    [row] = await api.result(api.request(_for_user(sql, params, user), new_key()))
    return int(row["messages"])


def _for_user(sql: str, params: list[str], user: str | None) -> Statement:
    check_values(user=user)
    if user == "":
        raise ValueError("user must not be empty")
    if user is not None:
        sql, params = f"{sql} FOR USER ${len(params) + 1}", [*params, user]
    return statement(sql, params)


def _key_text(key: object) -> str:
    """Returns the text that the server makes of a column with this value."""
    match key:
        case str():
            return key
        case Integral() if not isinstance(key, bool):
            return str(int(key))
        case float():
            return float.__repr__(key).removesuffix(".0")
        case Decimal():
            return f"{key:f}"
        case UUID():
            return str(key)
    raise TypeError(f"the key must be a str, a number or a UUID, not {type(key).__name__}")
