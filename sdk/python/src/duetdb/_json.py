"""Reads and writes JSON, also beyond the interpreter's limits on digits and on recursion."""

import json
import re
import sys
from dataclasses import dataclass
from decimal import Decimal
from typing import Any

_TOKEN = re.compile(r'[\[\]{}]|"[^"\\]*(?:\\.[^"\\]*)*"|[^\s\[\]{},:"]+')
# The most digits of a NUMERIC. Converting more would block the event loop, so they are a Decimal.
_INTEGER_DIGITS_MAX = 131_072


@dataclass(frozen=True)
class Json:
    """A parameter that is sent as JSON. A dict is JSON anyway, but a list can be an SQL array."""

    value: Any


def loads(text: str) -> Any:
    """Returns the value of a JSON text. Raises ValueError if it is malformed."""
    try:
        return json.loads(text)
    except json.JSONDecodeError:
        raise
    except (ValueError, RecursionError):
        pass
    try:
        return _load_without_limits(text)
    except (IndexError, TypeError):
        raise ValueError("malformed JSON") from None


def _load_without_limits(text: str) -> Any:
    stack: list[list[Any]] = [[]]
    for token in _TOKEN.findall(text):
        if token in ("[", "{"):
            stack.append([])
            continue
        if token == "]":
            value: Any = stack.pop()
        elif token == "}":
            items = stack.pop()
            value = dict(zip(items[::2], items[1::2], strict=True))
        elif token.removeprefix("-").isdecimal():
            value = _integer(token) if len(token) <= _INTEGER_DIGITS_MAX else Decimal(token)
        else:
            value = json.loads(token)
        stack[-1].append(value)
    [[value]] = stack
    return value


def _integer(text: str) -> int:
    if len(text) <= sys.int_info.str_digits_check_threshold:
        return int(text)
    if text.startswith("-"):
        return -_integer(text[1:])
    half = len(text) // 2
    return int(_integer(text[:-half]) * 10**half + _integer(text[-half:]))


def from_numpy(value: object) -> Any:
    """Returns a NumPy array as a list, and a scalar as Python's. Raises TypeError for others."""
    # A program that has such a value has imported NumPy.
    numpy = sys.modules.get("numpy")
    array: Any = value
    if numpy is None or not isinstance(value, numpy.ndarray | numpy.generic):
        raise TypeError(f"a parameter cannot have the type {type(value).__name__}")
    if array.dtype.kind not in "biufSUTO":
        raise TypeError(f"a parameter cannot have the NumPy type {array.dtype}")
    if array.dtype.kind != "f":
        return array.tolist()
    if array.dtype.itemsize == 4 and not hasattr(array, "mask"):
        # As a double, the float32 0.1 has 17 digits. Its own text has only those that it needs.
        short = array.astype(str).astype(float)
        if (short.astype(array.dtype) == array).all():
            return short.tolist()
    return array.astype(float).tolist()


def _plain(value: object) -> Any:
    return value.value if isinstance(value, Json) else from_numpy(value)


_encode = json.JSONEncoder(allow_nan=False, ensure_ascii=False, default=_plain).encode


def dumps(value: object) -> str:
    """Returns a value as JSON. Raises TypeError or ValueError if JSON has no such value."""
    try:
        try:
            return _encode(value)
        except ValueError:
            return _dump_without_limits(value)
    except RecursionError:
        raise ValueError("a JSON value is nested too deeply, or contains itself") from None


def json_text(value: object, name: str) -> str:
    """Same as `dumps`, but an error has the `name` of the value and says what to do."""
    try:
        return dumps(value)
    except (TypeError, ValueError) as error:
        reason = str(error).replace("a parameter", "a value")
        kind = TypeError if isinstance(error, TypeError) else ValueError
        raise kind(
            f"{name} is not JSON: {reason}; convert it to dicts, lists, strings and numbers "
            'first, for example a pydantic model with model_dump(mode="json")'
        ) from None


def _dump_without_limits(value: object) -> str:
    match value:
        case Json():
            return _dump_without_limits(value.value)
        case dict():
            # The encoder knows how to turn a key into a string.
            pairs = (_encode({key: 0})[1:-2] + _dump_without_limits(value[key]) for key in value)
            return "{" + ", ".join(pairs) + "}"
        case list() | tuple():
            return "[" + ", ".join(map(_dump_without_limits, value)) + "]"
        case int() if not isinstance(value, bool):
            return str(Decimal(value))
    return _encode(value)


def join_surrogates(text: str) -> str:
    """Joins the halves of each surrogate pair, and replaces a single half with U+FFFD."""
    return text.encode("utf-16", "surrogatepass").decode("utf-16", "replace")


def utf8(text: str, name: str) -> bytes:
    """Encodes a text. Raises UnicodeEncodeError, with its `name`, if it has half a character."""
    try:
        return text.encode()
    except UnicodeEncodeError:
        pass
    try:
        joined = text.encode("utf-16", "surrogatepass").decode("utf-16", "surrogatepass")
        return joined.encode()
    except UnicodeEncodeError as error:
        error.reason = (
            f"{name} contains half of a surrogate pair, such as a part of an emoji; "
            "cut texts only between characters"
        )
        raise
