"""Collects the writes of a job until its handler ends."""

import shutil
import threading
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple
from uuid import uuid4

from ._errors import LeaseLost
from ._sql import Statement
from ._values import Upload, labelled

# What the server takes in one request.
_STATEMENTS_MAX = 1000
_SQL_MAX_BYTES = 1024 * 1024
_REQUEST_MAX_BYTES = 40 * 1024 * 1024
# The size at which another request begins.
_CHUNK_BYTES = 4 * 1024 * 1024
#: A node refuses a step with a longer note.
NOTE_MAX_BYTES = 200


class Chunk(NamedTuple):
    """The content of one request: several statements, or one with files."""

    statements: list[Statement]
    files: Mapping[str, Upload]


class Writes:
    """The statements of a job, with copies of their files. Any thread can add one."""

    def __init__(self) -> None:
        #: True once the step that they belong to has raised an exception.
        self.has_failed = False
        #: The note that the history keeps for that step.
        self.note = ""
        self._lock = threading.Lock()
        self._all: list[tuple[Statement, Mapping[str, Upload]]] = []
        self._refusal: str | None = None
        self._copies: TemporaryDirectory[str] | None = None

    @property
    def is_closed(self) -> bool:
        return self._refusal is not None

    @property
    def is_empty(self) -> bool:
        return not self._all

    def check(self) -> None:
        """Raises LeaseLost if the handler can no longer use its job."""
        if self._refusal is not None:
            raise LeaseLost(self._refusal, "LEASE_LOST")

    def close(self, reason: str) -> None:
        """Refuses further writes with this text, unless an earlier call has given one."""
        with self._lock:
            self._refusal = self._refusal or reason

    def add(self, statement: Statement, files: Mapping[str, Upload]) -> None:
        """Adds a write that the commit will have, or raises."""
        if (size := len(statement.params) + len(statement.json_params)) > _REQUEST_MAX_BYTES:
            raise ValueError(
                f"the parameters of a write have {size} bytes, but the limit is "
                f"{_REQUEST_MAX_BYTES}; split the write, or use a file"
            )
        copies = {part: self._copy(labelled(part, file)) for part, file in files.items()}
        with self._lock:
            self.check()
            self._all.append((statement, copies))

    def chunks(self, first: list[Statement], last: list[Statement]) -> Iterator[Chunk]:
        """Yields the writes in their order between other statements, in as few parts as fit."""
        statements: list[Statement] = []
        sql_bytes = size = 0
        none: Mapping[str, Upload] = {}
        for each, files in [*((s, none) for s in first), *self._all, *((s, none) for s in last)]:
            own_size = len(each.sql) + len(each.params) + 10 * len(each.types)
            own_size += len(each.json_params)
            is_full = sql_bytes + len(each.sql) > _SQL_MAX_BYTES or size + own_size > _CHUNK_BYTES
            if statements and (files or is_full or len(statements) == _STATEMENTS_MAX):
                yield Chunk(statements, none)
                statements, sql_bytes, size = [], 0, 0
            if files:
                yield Chunk([each], files)
            else:
                statements.append(each)
                sql_bytes, size = sql_bytes + len(each.sql), size + own_size
        if statements:
            yield Chunk(statements, none)

    def discard(self) -> None:
        """Frees the writes and removes the copies, because a hung handler may keep its job."""
        self._all = []
        if self._copies:
            self._copies.cleanup()

    def _copy(self, file: Upload) -> Upload:
        """Returns a file that stays as it is, whatever the handler does with the original."""
        source: Any = file.content
        if isinstance(source, bytes | bytearray | memoryview):
            return replace(file, content=bytes(source))
        if not isinstance(source, Path):
            raise TypeError(f"an Upload takes bytes or a path, not {type(source).__name__}")
        with self._lock:
            self.check()
            if self._copies is None:
                self._copies = TemporaryDirectory(prefix="duetdb-", ignore_cleanup_errors=True)
        return replace(file, content=shutil.copyfile(source, Path(self._copies.name, uuid4().hex)))
