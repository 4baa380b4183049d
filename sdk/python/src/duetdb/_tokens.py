"""Turns the tokens of an answer into rows, and keeps track of those that a node has accepted."""

import asyncio
import time
from collections.abc import Callable, Coroutine, Iterable, Mapping
from contextvars import copy_context
from typing import Any, NamedTuple

from ._chunks import Chunks, not_a_token, to_cells, to_chunk
from ._errors import LeaseLost, Waiting, is_transient
from ._json import dumps, join_surrogates, utf8
from ._lease import Lease
from ._parts import ChatMessage, ended
from ._sql import identifier, qualified, statement
from ._transcript import Stream, Transcript
from ._values import encode

#: The time in which tokens gather.
PAUSE_SECONDS = 0.04
# Far below the limit of a row.
_ROW_CHARACTERS = 100_000
# A write ends with the row that reaches one of these.
_WRITE_ROWS = 500
_WRITE_BYTES = 128 * 1024
# A proxy may send each request to another node. A long answer must still reach its end.
_REWINDS_MAX = 3


class Target(NamedTuple):
    """Where the rows of an answer go."""

    table: str
    user: str | None
    question: object
    columns: Mapping[str, object]
    transcript: Transcript
    asked_by: str | None


class Write(NamedTuple):
    """The rows of an answer from `start` until `end`, as an element of `writes`."""

    json: bytes
    start: int
    end: int
    #: True if further rows did not fit.
    has_more: bool


class TokenWriter:
    """The rows of one stream. Any thread can create it, and call `add` and `close`.

    The worker's sender fetches the rows with `take`. If their table is an ordinary one, the writer
    commits them itself.
    """

    def __init__(
        self, lease: Lease, target: Target, stream: Stream, wake: Callable[[], None]
    ) -> None:
        self.lease = lease
        self.table = target.table
        #: True if each row is a commit of its own.
        self.is_durable = False
        self._is_in_memory = False
        self._user, self._asked_by = target.user, target.asked_by
        self._wake = wake
        # Its commits belong to the trace of the stream's caller, also if the sender starts them.
        self._context = copy_context()
        self._stream = stream
        # A stream whose columns are invalid must not use up the start of an attempt.
        question, further = _cells([target.question]), _cells(target.columns.values())
        attempt, self._numbers, self._repeated = target.transcript.add(stream)
        self._names = ["question", "attempt", *target.columns, "n", "text"]
        self._values = [target.question, attempt, *target.columns.values()]
        self._row_head = b"[%b%b%b" % (question, _cells([attempt]), further)
        self._write_head = self._head()
        # Set if the tokens are chunks of the AI SDK instead of strings.
        self._chunks: Chunks | None = None
        self._has_strings = False
        # The tokens that are in no row yet. Only the event loop removes some for a row.
        self._tokens: list[Any] = []
        # The first half of a surrogate pair, which waits for the next token.
        self._half = ""
        # The `n` of each row, with its text and, if the stream has any, its chunks.
        self._rows: list[tuple[int, list[str]]] = []
        # The number of rows that the current node has accepted.
        self._sent = 0
        self._rewinds = 0
        self._has_ended = self._has_returned = False
        self._is_over = asyncio.Event()
        self._error: Exception | Waiting | None = None
        self._next_commit_at = 0.0
        # Commits rows, or repeats a write. The sender leaves the writer alone meanwhile, unless
        # the task waits for the outcome of a write.
        self._task: asyncio.Task[None] | None = None
        self._outcome: asyncio.Future[Exception | None] | None = None

    def use_chunks(self, message: ChatMessage | None) -> None:
        """Lets the stream continue a message, or begin one. Call it before the first token."""
        self._chunks = Chunks(message)
        self._names.append("chunks")
        self._write_head = self._head()
        self._tokens.append(self._chunks.begin)
        self._wake()

    def _head(self) -> bytes:
        head = {"table": self.table, "fence": self.lease.fence(), "columns": self._names}
        if self._user is not None:
            head["user"] = self._user
        return utf8(dumps(head)[:-1], "a name")

    def add(self, token: object) -> None:
        """Adds a token without waiting. Raises the error of an earlier write."""
        if not (self._chunks or self._has_strings or isinstance(token, str)):
            token = to_chunk(token)
            self.use_chunks(None)
        if self._chunks:
            token = self._chunks.add(token)
        elif isinstance(token, str):
            self._has_strings = True
        else:
            raise not_a_token(token)
        self.lease.check()
        if self._error:
            raise self._error
        self._tokens.append(token)
        # A task looks for new tokens when it ends.
        if not self._task:
            self._wake()

    async def finish(self) -> str | ChatMessage:
        """Waits until a node has accepted the last row, and returns the whole text or message."""
        self._has_ended = True
        is_cut_short = self.lease.is_interrupted
        self._cut()
        self._advance()
        await self.lease.during_handler(self._is_over.wait)
        if self._error:
            raise self._error
        text = "".join(cells[0] for _, cells in self._rows)
        text = text.removeprefix(self._repeated or "")
        self._stream.text, self._has_returned = text, True
        if self._chunks:
            message = ended(self._chunks.message) if is_cut_short else self._chunks.message
            waits = any(part.get("state") == "approval-requested" for part in message["parts"])
            # A page must not take a job that its user cannot reach for one that has ended.
            marks = {"shared": True} | ({"askedBy": self._asked_by} if self._asked_by else {})
            return message | marks if waits and self._user is None else message
        return text

    def close(self) -> None:
        """Drops the tokens that are in no row, and notes a stream that has not finished."""
        self._tokens.clear()
        self._stream.has_failed = not self._has_returned

    @property
    def is_due(self) -> bool:
        """True if the sender should call `take`."""
        if self._error or (self._task and not self._outcome):
            return False
        return bool(self._tokens) or self._sent < len(self._rows)

    def take(self) -> Write | None:
        """Returns the next write for the sender, which reports its outcome."""
        if self.is_durable:
            self._advance()
            return None
        self._cut()
        rows, size = [], 0
        for n, cells in self._rows[self._sent : self._sent + _WRITE_ROWS]:
            rows.append(b"%b%d,%b]" % (self._row_head, n, ",".join(map(dumps, cells)).encode()))
            size += len(rows[-1])
            if size >= _WRITE_BYTES:
                break
        if not rows:
            return None
        json = b'%b,"rows":[%b]}' % (self._write_head, b",".join(rows))
        end = self._sent + len(rows)
        return Write(json, self._sent, end, end < len(self._rows))

    def rewind(self) -> None:
        """Sends all rows again, because the node that has accepted them may have lost them."""
        if self._sent and not self.is_durable and self._rewinds < _REWINDS_MAX:
            self._sent = 0
            self._rewinds += 1

    def accept(self, write: Write) -> None:
        """Notes that a node has the rows of a write."""
        self._is_in_memory = True
        if write.start == self._sent:
            self._sent = write.end
        if self._sent == len(self._rows):
            self._rewinds = 0
        self._settle(None)

    def refuse(self, error: Exception) -> None:
        """Notes that a write has failed."""
        self._settle(error)

    def fall_back(self) -> None:
        """Continues with FENCE and INSERT, from the first row that was not accepted."""
        self.is_durable = True
        self._settle(None)

    def _settle(self, error: Exception | None) -> None:
        if outcome := self._outcome:
            self._outcome = None
            if not outcome.done():
                outcome.set_result(error)
        elif error is None:
            self._advance()
        elif is_transient(error):
            self._start(self._repeat)
        else:
            self._fail(error)

    def _cut(self) -> None:
        """Moves the tokens into new rows."""
        # Another thread may append meanwhile.
        tokens = self._tokens[:]
        del self._tokens[: len(tokens)]
        text, lines = to_cells(tokens) if self._chunks else ("".join(tokens), "")
        text, self._half = self._half + text, ""
        if not text.isascii():
            if not self._has_ended and "\ud800" <= text[-1] <= "\udbff":
                text, self._half = text[:-1], text[-1]
            text = join_surrogates(text)
        # The first row of another attempt replaces what readers show, even if it is empty.
        restarts = self._repeated is not None and not self._rows
        if restarts:
            text = f"{self._repeated}{text}"
        columns = [text, lines] if self._chunks else [text]
        length = 0 if self._error else max(int(restarts), *map(len, columns))
        for at in range(0, length, _ROW_CHARACTERS):
            cells = [each[at : at + _ROW_CHARACTERS] for each in columns]
            self._rows.append((next(self._numbers), cells))

    def _advance(self) -> None:
        if self._task or self._error:
            return
        if not self.is_due:
            if self._has_ended:
                self._is_over.set()
        elif self.is_durable:
            self._start(self._commit)
        else:
            self._wake()

    def _start(self, work: Callable[[], Coroutine[Any, Any, None]]) -> None:
        async def run() -> None:
            try:
                await work()
            except (Exception, Waiting) as error:
                self._fail(error)
            finally:
                self._task = self._outcome = None
            self._advance()

        self._task = asyncio.create_task(run(), context=self._context.copy())

    def _fail(self, error: Exception | Waiting) -> None:
        self._error = error
        self._is_over.set()
        if isinstance(error, LeaseLost):
            self.lease.lose()

    async def _repeat(self) -> None:
        """Repeats a write in the sender's requests, for as long as any request of a handler."""

        async def attempt() -> None:
            self._outcome = asyncio.get_running_loop().create_future()
            self._wake()
            if error := await self._outcome:
                raise error

        await self.lease.during_handler(attempt)

    async def _commit(self) -> None:
        """Keeps one commit in flight. The tokens that arrive meanwhile go into the next row."""
        names = ", ".join(map(identifier, self._names))
        values = ", ".join(f"${at + 1}" for at in range(len(self._names)))
        sql = f"""INSERT INTO {qualified(self.table)} ({names})
                  VALUES ({values}) ON CONFLICT DO NOTHING"""
        is_ordinary = not self._is_in_memory
        while self._tokens or self._sent < len(self._rows):
            await asyncio.sleep(self._next_commit_at - time.monotonic())
            self._cut()
            if self._sent < len(self._rows):
                self._next_commit_at = time.monotonic() + PAUSE_SECONDS
                n, cells = self._rows[self._sent]
                n = next(self.lease.token_numbers) if is_ordinary else n
                await self.lease.write(statement(sql, [*self._values, n, *cells], self._user))
                self._sent += 1


def _cells(values: Iterable[object]) -> bytes:
    """Returns the JSON of each value, followed by a comma."""
    return utf8("".join(f"{encode(value)[0]}," for value in values), "the question or a column")
