"""Turns the files of a history into content. Their bytes decide, because types are often wrong."""

import codecs
import re
from base64 import b64decode
from contextlib import suppress
from urllib.parse import unquote_to_bytes

from pydantic_ai.messages import BinaryContent, UserContent

from .._errors import NotFound
from .._job import AsyncJob
from .._json import join_surrogates
from .._parts import Part
from .._values import File

#: A file beyond these limits is replaced by a note. The first two apply to a whole history.
FILES_MAX = 16
_FILES_MAX_BYTES = 10_000_000
_MEDIA_MAX_BYTES = 5_000_000
_TEXT_MAX_BYTES = 100_000
_NAME_MAX_CHARACTERS = 200
# The types that models take, with the start of such a file.
_MEDIA = {
    "image/png": rb"\x89PNG",
    "image/jpeg": rb"\xff\xd8\xff",
    "image/gif": rb"GIF8[79]a",
    "image/webp": rb"RIFF....WEBP",
    "application/pdf": rb"%PDF-",
}
# The mark of UTF-32 begins with that of UTF-16.
_BYTE_ORDER_MARKS = {
    codecs.BOM_UTF32_LE: "utf-32",
    codecs.BOM_UTF32_BE: "utf-32",
    codecs.BOM_UTF16_LE: "utf-16",
    codecs.BOM_UTF16_BE: "utf-16",
    codecs.BOM_UTF8: "utf-8-sig",
}
# Logs have escapes for colours, and files from DOS end with 0x1a.
_CONTROL = re.compile(r"[\x00-\x06\x0e-\x19\x1c-\x1f]")
# A file with a larger share of those is no text, unless its type says so and it has no NUL.
_CONTROLS_MAX_SHARE = 0.02


class Files:
    """Reads the files of one history. Those that it reads first get the room."""

    def __init__(self, job: AsyncJob, table: str, count: int = FILES_MAX) -> None:
        self._job = job
        self._table = table
        self._files_left = count
        self._bytes_left = _FILES_MAX_BYTES

    async def stored(self, file: File) -> UserContent:
        """Returns the content of a cell, or a note."""
        data = b""
        if self._reserve(file.size):
            # The user may have deleted the message since.
            with suppress(NotFound):
                data = await self._job.download(file, self._table)
        return self._content(file.name, file.mime, data)

    def inline(self, part: Part) -> UserContent:
        """Returns the content of a part with a `data:` URL, or a note."""
        head, _, encoded = str(part.get("url")).partition(",")
        data = b""
        if head.startswith("data:") and len(encoded) <= 2 * _MEDIA_MAX_BYTES:
            is_base64 = head.endswith(";base64")
            with suppress(ValueError):
                data = b64decode(encoded, validate=True) if is_base64 else unquote_to_bytes(encoded)
        name, kind = str(part.get("filename", "without a name")), head.removeprefix("data:")
        return self._content(name, kind, data if self._reserve(len(data)) else b"")

    def returned(self, dumped: Part) -> UserContent:
        """Returns the content of a `BinaryContent` in a stored result, or a note."""
        encoded = dumped["data"].replace("-", "+").replace("_", "/")
        url = f"data:{dumped['media_type']};base64,{encoded}"
        return self.inline({"url": url, "filename": "of the tool"})

    def _reserve(self, size: int) -> bool:
        """Returns true, and counts the file, if it is worth reading."""
        fits = self._files_left > 0 and 0 < size <= min(_MEDIA_MAX_BYTES, self._bytes_left)
        self._files_left -= fits
        return fits

    def _content(self, name: str, declared: str, data: bytes) -> UserContent:
        name = join_surrogates(name[:_NAME_MAX_CHARACTERS])
        kinds = (kind for kind, start in _MEDIA.items() if re.match(start, data, re.DOTALL))
        kind = next(kinds, None)
        declared = declared.partition(";")[0].strip().lower()
        text = None if kind else _text(data, declared)
        if text is None:
            kind = kind or declared
        if kind in _MEDIA:
            self._bytes_left -= len(data)
            return BinaryContent(data, media_type=kind)
        if text and len(data) <= _TEXT_MAX_BYTES:
            self._bytes_left -= len(data)
            return f"{name}:\n{text}"
        return f"(The file {name} is attached, but you cannot read it.)"


def _text(data: bytes, declared: str) -> str | None:
    """Returns the text of a file, or None if it is binary."""
    marked = (name for mark, name in _BYTE_ORDER_MARKS.items() if data.startswith(mark))
    text = data.decode(next(marked, None) or _guessed_encoding(data), errors="replace")
    if declared.startswith("text/") and "\0" not in text:
        return text
    is_binary = _CONTROL.subn("", text)[1] > len(text) * _CONTROLS_MAX_SHARE
    return None if is_binary else text.replace("\0", "")


def _guessed_encoding(data: bytes) -> str:
    even, odd = data[::2].count(0), data[1::2].count(0)
    # In UTF-16, each space, digit and Latin letter has a NUL on the same side.
    if len(data) % 2 == 0 and max(even, odd) > max(4 * min(even, odd), len(data) / 40):
        return "utf-16-le" if odd > even else "utf-16-be"
    text = data.decode(errors="replace")
    # A few broken characters, as at the end of a cut file, do not outweigh many whole ones.
    beyond_ascii = len(text) - len(text.encode("ascii", errors="ignore"))
    return "utf-8" if 2 * text.count("\ufffd") <= beyond_ascii else "cp1252"
