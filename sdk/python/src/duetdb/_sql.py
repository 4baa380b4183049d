"""Builds statements and reads their results."""

import re
from collections.abc import Mapping, Sequence
from typing import Any, TypeAlias

from ._errors import Error
from ._values import Row, decoder, encode

Params: TypeAlias = Sequence[object]
#: A statement as the server takes it: `sql`, `params` and `param_types`.
Statement: TypeAlias = dict[str, Any]

_TOO_LARGE_TO_REPEAT = "Already done; the result was too large to be stored"


class Result(list[Row]):
    """The rows of a statement, each a dict by the names of the columns."""

    def __init__(self, body: Mapping[str, Any]) -> None:
        if body.get("message") == _TOO_LARGE_TO_REPEAT:
            message = "the write was committed, but its result was lost; do not repeat it"
            raise Error(message, "RESULT_LOST", maybe_applied=True)
        schema = body.get("schema", [])
        #: The names of the columns.
        self.columns: list[str] = [column["name"] for column in schema]
        #: The number of returned or affected rows.
        self.row_count: int = body["row_count"]
        decoders = [decoder(column) for column in schema]
        for cells in body.get("rows") or []:
            named = zip(self.columns, decoders, cells, strict=True)
            self.append({name: decode(cell) for name, decode, cell in named})


def statement(sql: str, params: Params = (), as_user: str | None = None) -> Statement:
    """Returns a statement with its parameters, which runs on the rows of `as_user` if given."""
    if isinstance(params, str | bytes | Mapping):
        raise TypeError("params must be a list with the values of $1, $2 and so on")
    if as_user is not None:
        user = f"${len(params) + 1}"
        if re.search(rf"\{user}\b", sql):
            # The statement lacks this parameter, and must not get the user's name for it.
            user = literal(as_user)
        else:
            params = [*params, as_user]
        # The line break ends a comment.
        sql = f"EXECUTE AS USER {user} ({sql.rstrip().rstrip(';')}\n)"
    if not params:
        return {"sql": sql}
    values, types = zip(*map(encode, params), strict=True)
    return {"sql": sql, "params": values, "param_types": types}


def literal(text: str) -> str:
    """Returns a text as an SQL string."""
    return "'" + text.replace("'", "''") + "'"


def identifier(name: str) -> str:
    """Returns a name in quotes."""
    return '"' + name.replace('"', '""') + '"'


def qualified(name: str) -> str:
    """Returns `namespace.name` with both parts in quotes."""
    return ".".join(map(identifier, name.split(".", 1)))


def equalities(values: Mapping[str, object]) -> str:
    """Returns the condition that each of these columns has its value."""

    def test(value: object) -> str:
        cell, _ = encode(value)
        if isinstance(cell, list):
            raise TypeError("a condition cannot compare a column with a list")
        return "IS NULL" if cell is None else f"= {literal(str(cell))}"

    tests = (f"{identifier(name)} {test(value)}" for name, value in values.items())
    return " AND ".join(tests) or "true"
