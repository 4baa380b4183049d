"""Builds statements and reads their results."""

import logging
import re
from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import Any, NamedTuple, TypeAlias

from ._errors import Error
from ._json import dumps, loads, utf8
from ._values import Row, Vectors, decoder, encode, json_form

Params: TypeAlias = Sequence[object]

log = logging.getLogger("duetdb")


class Statement(NamedTuple):
    """A statement that can be sent. Later changes of the program's values do not affect it."""

    #: The text in UTF-8.
    sql: bytes
    #: The parameters as a JSON array, if there are any.
    params: bytes = b""
    types: tuple[str | None, ...] = ()
    #: A JSON array with the `json_form` of each parameter, if any has one.
    json_params: bytes = b""

    def members(self) -> bytes:
        """Returns the statement as a JSON object without its braces."""
        sql = b'"sql":' + dumps(self.sql.decode()).encode()
        if not self.params:
            return sql
        if self.json_params:
            sql += b',"json_params":' + self.json_params
        types = ", ".join([f'"{each}"' if each else "null" for each in self.types])
        return b'%b,"params":%b,"param_types":[%b]' % (sql, self.params, types.encode())


class Result(list[Row]):
    """The rows of a statement, each a dict by the names of the columns.

    Of several columns with the same name, a dict has only the last. `tuples` has all of them.
    """

    def __init__(self, body: Mapping[str, Any], vectors: Vectors = "strings") -> None:
        if body.get("result_lost"):
            message = "the write was committed, but its result was lost; do not repeat it"
            raise Error(message, "RESULT_LOST", maybe_applied=True)
        schema = body.get("schema", [])
        #: The names of the columns.
        self.columns: list[str] = [column["name"] for column in schema]
        #: The number of returned or affected rows.
        self.row_count: int = body["row_count"]
        #: The log index of the commit, if the statement has committed a write.
        self.log_index: int | None = body.get("receipt", {}).get("index")
        #: What the statement has skipped or ignored, and the texts of `RAISE NOTICE`.
        self.notices: list[str] = body.get("notices", [])
        decoders = [decoder(column, vectors) for column in schema]
        #: The values of each row, in the order of `columns`.
        self.tuples: list[tuple[Any, ...]] = [
            tuple([decode(cell) for decode, cell in zip(decoders, cells, strict=True)])
            for cells in body.get("rows") or []
        ]
        self.extend(dict(zip(self.columns, each, strict=True)) for each in self.tuples)
        if len(set(self.columns)) < len(self.columns):
            _warn_once(tuple(self.columns))


@lru_cache(maxsize=1024)
def _warn_once(columns: tuple[str, ...]) -> None:
    # A program can turn `warnings` into exceptions, and the statement may have committed.
    repeated = dict.fromkeys(name for name in columns if columns.count(name) > 1)
    log.warning(
        "a result has several columns named %s, and each row has only the last value; "
        "rename them with AS, or read `result.tuples`",
        " and ".join(map(repr, repeated)),
    )


def statement(sql: str, params: Params = (), as_user: str | None = None) -> Statement:
    """Returns a statement with its parameters, which runs on the rows of `as_user` if given."""
    if not isinstance(sql, str):
        raise TypeError(f"the statement must be a str, not {type(sql).__name__}")
    if isinstance(params, str | bytes | Mapping):
        raise TypeError("params must be a list with the values of $1, $2 and so on")
    params = [] if params is None else list(params)
    if as_user is not None:
        user = f"${len(params) + 1}"
        if user in sql and re.search(rf"\{user}\b", sql):
            # The statement lacks this parameter, and must not get the user's name for it.
            user = literal(as_user)
        else:
            params = [*params, as_user]
        # The line break ends a comment.
        sql = f"EXECUTE AS USER {user} ({sql.rstrip().rstrip(';')}\n)"
    text = utf8(sql, "the statement")
    if not params:
        return Statement(text)
    values, types = zip(*map(encode, params), strict=True)
    try:
        array = f"[{','.join(values)}]".encode()
    except UnicodeEncodeError:
        encoded = (utf8(value, f"the parameter ${at + 1}") for at, value in enumerate(values))
        array = b"[%b]" % b",".join(encoded)
    forms = [json_form(each) for each in params]
    return Statement(text, array, types, utf8(dumps(forms), "a parameter") if any(forms) else b"")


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
        text = utf8(encode(value)[0], "the condition").decode()
        cell = loads(text)
        if isinstance(cell, list):
            raise TypeError("a condition cannot compare a column with a list")
        text = str(cell) if isinstance(cell, str | bool) else text
        return "IS NULL" if cell is None else f"= {literal(text)}"

    tests = (f"{identifier(name)} {test(value)}" for name, value in values.items())
    return " AND ".join(tests) or "true"
