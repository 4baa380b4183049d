"""Sends signals and cancels to the messages of a key."""

from decimal import Decimal
from numbers import Integral
from typing import TypeAlias
from uuid import UUID

from ._api import Api, new_key
from ._json import json_text
from ._options import check_values
from ._sql import qualified, statement

Key: TypeAlias = str | int | float | Decimal | UUID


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


async def _send(api: Api, sql: str, params: list[str], user: str | None) -> int:
    check_values(user=user)
    if user == "":
        raise ValueError("user must not be empty")
    if user is not None:
        sql, params = f"{sql} FOR USER ${len(params) + 1}", [*params, user]
    [row] = await api.result(api.request(statement(sql, params), new_key()))
    return int(row["messages"])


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
