"""Converts between Python's values and the JSON of parameters and cells."""

import json
import math
import mimetypes
from collections.abc import Callable, Mapping
from dataclasses import asdict, dataclass, fields
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from functools import partial
from os import PathLike
from pathlib import Path
from typing import Any, Literal, TypeAlias
from uuid import UUID

from ._json import Json, dumps, from_numpy, loads

Row: TypeAlias = dict[str, Any]
Decoder: TypeAlias = Callable[[Any], Any]
Vectors: TypeAlias = Literal["strings", "numbers"]


@dataclass(frozen=True)
class File:
    """The value of a FILE column. `download` returns the content."""

    id: str
    sub: str
    name: str
    size: int
    mime: str
    sha256: str


@dataclass(frozen=True)
class Upload:
    """Bytes or a path for `FILE('…')`. A path gives the default name, and the name the type."""

    content: bytes | str | Path
    name: str | None = None
    mime: str | None = None


def labelled(part: str, file: Upload) -> Upload:
    """Returns the file for `FILE('part')` with its name and type, and with a path as a Path."""
    if not isinstance(file, Upload):
        raise TypeError(f"the file {part!r} must be an Upload, not {type(file).__name__}")
    source = Path(file.content) if isinstance(file.content, str | PathLike) else file.content
    name = file.name or (source.name if isinstance(source, Path) else part)
    mime = file.mime or mimetypes.guess_type(name)[0] or "application/octet-stream"
    return Upload(source, name, mime)


def encode(value: object) -> tuple[str, str | None]:
    """Returns a parameter as JSON text, and its SQL type if the JSON does not show it."""
    # These are the most frequent parameters.
    if type(value) is str:
        return dumps(value), None
    if type(value) is int and value.bit_length() <= 64:
        return str(value), None
    if isinstance(value, Enum):
        return encode(value.value)
    if isinstance(value, list | tuple):
        return "[" + ",".join(map(_element, value)) + "]", None
    if scalar := _scalar(value):
        return dumps(scalar[0]), scalar[1]
    return encode(from_numpy(value))


def json_form(value: object) -> str | None:
    """Returns the text of a list as a JSON array, if it differs from the text of `encode`."""
    if not isinstance(value, list | tuple):
        return None
    forms = [dumps(each) if isinstance(each, Json) else json_form(each) for each in value]
    if all(form is None or form == _element(each) for form, each in zip(forms, value, strict=True)):
        return None
    texts = (form or _element(each) for form, each in zip(forms, value, strict=True))
    return "[" + ",".join(texts) + "]"


def _element(value: object) -> str:
    match value:
        case float() if math.isfinite(value):
            return float.__repr__(value)
        case Mapping():
            return dumps(dict(value))
        case Json(dict() | int() | float()):
            # These mean the same in a JSON array and in an SQL array. Other values need a text.
            return dumps(value.value)
    return encode(value)[0]


def _scalar(value: object) -> tuple[object, str | None] | None:
    match value:
        case float() if not math.isfinite(value):
            return json.dumps(value), "DOUBLE"
        case float():
            return value, "DOUBLE"
        case None | int() | str():
            return value, None
        case Decimal():
            return str(value), "NUMERIC"
        case datetime() if value.utcoffset() is None:
            return value.isoformat(), "TIMESTAMP"
        case datetime():
            return value.astimezone(UTC).isoformat(), "TIMESTAMPTZ"
        case date():
            return value.isoformat(), "DATE"
        case time():
            return value.isoformat(), "TIME" if value.utcoffset() is None else None
        case timedelta():
            return f"{value.days} days {value.seconds}.{value.microseconds:06} seconds", "INTERVAL"
        case UUID():
            return str(value), "UUID"
        case bytes() | bytearray() | memoryview():
            return "\\x" + value.hex(), "BYTES"
        case File():
            return json.dumps(asdict(value)), None
        case Json():
            return dumps(value.value), None
        case Mapping():
            return dumps(dict(value)), None
    return None


def _file(text: str) -> File:
    cell = json.loads(text)
    return File(**{field.name: cell[field.name] for field in fields(File)})


_DECODERS: dict[str, Decoder] = {
    "BigInt": int,
    "Float": float,
    "Double": float,
    "Numeric": Decimal,
    "Timestamp": lambda text: datetime.fromisoformat(text).replace(tzinfo=None),
    "DateTime": datetime.fromisoformat,
    "Date": date.fromisoformat,
    "Time": time.fromisoformat,
    "Uuid": UUID,
    "Bytes": bytes,
    "Json": loads,
    "File": _file,
    "Vector": lambda text: [float(number) for number in text[1:-1].split(",")],
}
# The type of the elements, by PostgreSQL's object id of the array type.
_ELEMENTS = {
    199: "Json",
    1001: "Bytes",
    1016: "BigInt",
    1021: "Float",
    1022: "Double",
    1115: "Timestamp",
    1182: "Date",
    1183: "Time",
    1185: "DateTime",
    1231: "Numeric",
    2951: "Uuid",
    3807: "Json",
}
# The object ids of VECTOR and of its arrays.
_VECTORS = (14000, 14001)


def _decode(name: str, cell: Any) -> Any:
    decode = _DECODERS.get(name)
    if cell is None or decode is None:
        return cell
    # Bytes are a list of numbers. Every other list is an array.
    is_bytes = name == "Bytes" and isinstance(cell, list) and all(isinstance(n, int) for n in cell)
    if isinstance(cell, list) and not is_bytes:
        return [_decode(name, element) for element in cell]
    if not (is_bytes or isinstance(cell, str) or decode is float):
        return cell
    try:
        return decode(cell)
    except (ValueError, ArithmeticError, TypeError, KeyError):
        # Python has no such value, as for the date `infinity`.
        return cell


def decoder(column: Mapping[str, Any], vectors: Vectors, *, in_payload: bool = False) -> Decoder:
    """Returns the function that converts the cells of a column. Payloads have JSON inline."""
    name = column["data_type"] if isinstance(column["data_type"], str) else "Numeric"
    is_array = name == "Array"
    if vectors == "numbers" and column.get("pg_type") in _VECTORS:
        name = "Vector"
    elif is_array:
        name = _ELEMENTS.get(column.get("pg_type", 0), "Text")
    if name == "Json" and in_payload:
        name = "Text"
    if is_array:
        return lambda cell: (
            [_decode(name, each) for each in cell] if isinstance(cell, list) else cell
        )
    return partial(_decode, name)


def decode_row(row: Mapping[str, Any], decoders: Mapping[str, Decoder]) -> Row:
    """Converts the cells of a row. Those of unknown columns stay as they are."""
    return {name: decoders[name](cell) if name in decoders else cell for name, cell in row.items()}
