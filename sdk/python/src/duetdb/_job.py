"""What a handler gets: one message, and the means to answer it."""

import inspect
import re
from collections.abc import AsyncIterable, Callable, Iterable, Mapping
from contextlib import closing
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any, Literal, overload

from ._children import Child, Parent, names_of, parent_of
from ._chunks import Chunk, Unset
from ._json import join_surrogates
from ._lease import Lease
from ._options import check_values
from ._parts import ChatMessage
from ._race import RaceMember, Winner
from ._sender import Sender
from ._sources import read_async
from ._sql import Params, Result, statement
from ._steps import Signal, Steps
from ._tokens import Target, TokenWriter
from ._transcript import Stream, Transcript
from ._values import File, Row, Upload, decode_row, encode
from ._writes import NOTE_MAX_BYTES

_WRITE = re.compile(r"\s*(insert|update|delete|merge|publish)\b", re.IGNORECASE)
_EPOCH = datetime.fromtimestamp(0, UTC)


@dataclass
class Message:
    """A decoded message."""

    #: The row with native values. For the payload `'diff'` it has `before` and `after`.
    row: Row
    #: The owner of the row, or None for a SHARED table.
    user: str | None
    #: The table of the row, or None for a published message.
    table: str | None
    op: Literal["insert", "update", "delete"]
    key: str | None
    #: The number of this attempt, from 1.
    attempt: int
    #: The payload as plain JSON.
    payload: Any
    #: The origin and last error of a dead letter.
    dead_letter: dict[str, Any] | None
    #: The user who wrote the row of a SHARED table, or None for other messages.
    writer: str | None = None
    #: The W3C header `traceparent` of the request that created the message, if it had one.
    traceparent: str | None = None
    #: The partition of the message, and its offset there.
    partition: int = 0
    offset: int = 0
    #: The time at which the message was appended, in UTC. It is the same in every attempt.
    timestamp: datetime = _EPOCH
    #: The job that has spawned this one, and that gets the return value of its handler.
    parent: Parent | None = None


def decode(lease: Lease) -> Message:
    """Converts the cells of a message by the types that its row had when it was written."""
    message = lease.message
    payload = message["payload"]
    row = dict(payload) if isinstance(payload, dict) else {}
    parent = parent_of(message)
    table = row.pop("_table") if isinstance(row.get("_table"), str) and not parent else None
    if table:
        is_diff = row.keys() == {"before", "after"}
        row.pop("_deleted", None)
        columns = lease.api.decoders(lease.columns or [], in_payload=True)
        if is_diff:
            row = {side: cells and decode_row(cells, columns) for side, cells in row.items()}
        else:
            row = decode_row(row, columns)
    return Message(
        row=row,
        user=message.get("user"),
        table=table,
        op=message["op"].lower(),
        key=message.get("key"),
        attempt=message["deliveries"],
        payload=payload,
        dead_letter=message.get("dead_letter"),
        writer=message.get("writer"),
        traceparent=message.get("traceparent"),
        partition=message["partition_id"],
        offset=message["offset"],
        timestamp=_EPOCH + timedelta(milliseconds=message["timestamp_ms"]),
        parent=parent,
    )


class AsyncJob(Message):
    """A message that a handler is working on."""

    def __init__(self, message: Message, lease: Lease, sender: Sender) -> None:
        super().__init__(**vars(message))
        self._message = message
        self._lease = lease
        self._sender = sender
        # The streams so far, by table and question.
        self._transcripts: dict[tuple[str, str], Transcript] = {}
        self._steps = Steps(lease)

    @property
    def cancelled(self) -> bool:
        """True after a cancel, a lost lease, a timeout or the grace time. The handler should end.

        After a cancel it has 10 s, in which its job works and a return commits its writes.
        """
        return self._lease.is_interrupted

    def write(
        self,
        sql: str,
        params: Params = (),
        *,
        as_user: bool | str | None = True,
        files: Mapping[str, Upload] | None = None,
    ) -> None:
        """Adds a statement, with its values and files as they are now, to the job's commit.

        It runs as the one named, or as the message's user, or as the worker if there is none. In a
        SHARED table, that user's grants and policies apply. With `as_user=False` it runs as the
        worker, and None is an error. Inside a step, it commits with that step.
        """
        self._lease.check()
        check_values(files=files)
        self._steps.writes().add(statement(sql, params, self._user_for(as_user)), files or {})

    async def step(self, name: str, function: Callable[[], object]) -> Any:
        """Calls the function, and commits its result with its writes, unless an earlier run has.

        Returns the result as it is read back from JSON. A name that repeats is numbered. A new step
        of a cancelled job raises Cancelled. The function can be async.
        """
        with self._steps.running(name, function) as step:
            if record := await self._steps.find(step):
                return record["result"]
            with self._steps.traced(step):
                result = function()
                if inspect.isawaitable(result):
                    result = await result
                return await self._steps.store(step, result)

    def note(self, text: str) -> None:
        """Sets the note of the step from whose function it is called.

        The history keeps its first 200 bytes, and the console shows them to operators.
        """
        if not isinstance(text, str):
            raise TypeError(f"a note must be a str, not {type(text).__name__}")
        self._lease.check()
        if (writes := self._steps.owner()) is self._lease.writes:
            raise RuntimeError("a note belongs to a step; call job.note in its function")
        clean = join_surrogates(text[:NOTE_MAX_BYTES]).replace("\0", "\ufffd")
        writes.note = clean.encode()[:NOTE_MAX_BYTES].decode(errors="ignore")

    async def wait_for(self, name: str, timeout: float | None = None) -> Any:
        """Returns the value of a signal, or raises WaitTimeout after `timeout` seconds.

        If it has to wait, the handler ends, its writes outside of steps are discarded, and it later
        runs again from the top.
        """
        return (await self.wait_for_signal(name, timeout)).value

    async def wait_for_signal(self, name: str, timeout: float | None = None) -> Signal:
        """Same as `wait_for`, but returns the signal with its sender."""
        return await self._steps.signal(name, timeout)

    async def sleep(self, seconds: float) -> None:
        """Ends the handler as `wait_for` does. It runs again after this time, and then goes on."""
        await self._steps.sleep(seconds)

    async def spawn(self, name: str, topic: str, group: str, payload: object) -> Child:
        """Appends a job with a JSON payload for this group, as a step, and so only once.

        The child has the user and the trace of this job, but no key. A cancel reaches it too.
        """
        with self._steps.running(name, self.spawn) as step:
            return await self._steps.spawn(step, topic, group, payload)

    async def join(self, children: Iterable[Child], timeout: float | None = None) -> list[Any]:
        """Waits as `wait_for` does, and returns the results of the children in their order.

        Raises ChildFailed as soon as one has ended without a result, and WaitTimeout after
        `timeout` seconds. The others then go on, and can be joined again.
        """
        return await self._steps.join(names_of(children), timeout)

    async def race(self, name: str, members: Mapping[str, RaceMember]) -> Winner:
        """Waits as `wait_for` does, and returns the name and the value of the first member to end.

        A member is `{"signal": name}`, `{"seconds": n}` or `{"children": children}`. Its value is
        that of `wait_for_signal`, `sleep` or `join`, which can raise ChildFailed. Later runs get
        the same winner, and the losers use no signal.
        """
        return await self._steps.race(name, members)

    def _user_for(self, as_user: object) -> str | None:
        if as_user is None or isinstance(as_user, str):
            check_values(as_user=as_user)
            return as_user
        if not isinstance(as_user, bool):
            kind = type(as_user).__name__
            raise TypeError(f"as_user must be True, False or the name of a user, not {kind}")
        return self.user if as_user else None

    async def query(
        self, sql: str, params: Params = (), *, as_user: bool | str | None = True
    ) -> Result:
        """Runs a query now, as the message's user or the one named, such as `job.writer`.

        It sees only writes that a step has committed. With `as_user=False` it runs as the worker.
        None is an error, so that a message without a writer does not get the worker's rights.
        """
        if _WRITE.match(sql):
            raise ValueError("use job.write, so that the write commits with the acknowledgement")
        api = self._lease.api
        request = api.request(
            statement(sql, params, self._user_for(as_user)), {}, is_background=True
        )
        with self._steps.reading():
            return await self._lease.during_handler(lambda: api.result(request))

    async def download(self, file: File, table: str | None = None) -> bytes:
        """Returns the content of a file of the message's user, by default in its table."""
        table = table or self.table
        if table is None:
            raise ValueError("the message has no table; pass the table of the file")
        download = partial(self._lease.api.download, table, file, self.user, is_background=True)
        with self._steps.reading():
            return await self._lease.during_handler(download)

    @overload
    async def stream(
        self,
        tokens: AsyncIterable[str],
        into: str,
        *,
        question: object = None,
        columns: Mapping[str, object] | None = None,
        as_user: bool | str | None = True,
    ) -> str: ...

    @overload
    async def stream(
        self,
        tokens: AsyncIterable[Chunk],
        into: str,
        *,
        question: object = None,
        columns: Mapping[str, object] | None = None,
        as_user: bool | str | None = True,
        message: ChatMessage | None = ...,
    ) -> ChatMessage: ...

    async def stream(
        self,
        tokens: AsyncIterable[object],
        into: str,
        *,
        question: object = None,
        columns: Mapping[str, object] | None = None,
        as_user: bool | str | None = True,
        message: ChatMessage | Unset | None = Unset.UNSET,
    ) -> str | ChatMessage:
        """Appends tokens to the table `into` as they arrive, and returns the whole text.

        Each row names the `question`, by default the column `id` of the message, and has the values
        of further `columns`. It is written as in `write`, so as the worker if the message has no
        user. After a cancel, it reads no further token, and returns the text so far.

        For chunks of the AI SDK it returns their message, which continues `message`. Pass that even
        as None, or a source without any chunk gives "".
        """
        with closing(self._writer(into, question, columns, as_user)) as writer:
            if message is not Unset.UNSET:
                writer.use_chunks(message)
            await read_async(tokens, writer)
            return await writer.finish()

    def _writer(
        self, table: str, question: object, columns: Mapping[str, object] | None, as_user: object
    ) -> TokenWriter:
        self._lease.check()
        if not isinstance(table, str):
            raise TypeError(f"into must be the name of a table, not {type(table).__name__}")
        question = self.row.get("id") if question is None else question
        if question is None:
            raise ValueError("the message has no column `id`; pass `question`")
        columns = {} if columns is None else columns
        if not isinstance(columns, Mapping) or not all(isinstance(name, str) for name in columns):
            raise TypeError("columns must be a dict with a value for each name")
        table, user = self._lease.api.name(table), self._user_for(as_user)
        key = (table, encode(question)[0].strip('"'))
        transcript = self._transcripts.setdefault(key, Transcript(self._lease.id))
        target = Target(table, user, question, columns, transcript, self.writer)
        return self._sender.writer(self._lease, target, Stream(self._steps.owner()))
