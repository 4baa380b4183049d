"""The blocking client. It runs the client for asyncio in a background thread."""

import inspect
import os
import sys
from collections.abc import (
    AsyncGenerator,
    Awaitable,
    Callable,
    Generator,
    Iterable,
    Mapping,
    Sequence,
)
from contextlib import closing
from typing import Any, Self, TypeVar, Unpack, overload

from ._children import Child, names_of
from ._chunks import Chunk, Unset
from ._client import AsyncClient, ClientOptions, SqlOptions
from ._handlers import HANDLER_RETURNED, check_handler, check_result
from ._job import AsyncJob, Message
from ._live import Change, Query
from ._loop import background, in_thread, wait
from ._notify import JobStatus, Key
from ._options import UserOption
from ._parts import ChatMessage
from ._race import RaceMember, Winner
from ._signals import stop_at_signals
from ._sources import read_blocking
from ._sql import Params, Result
from ._steps import Signal
from ._transaction import AsyncTransaction
from ._values import File, Row, Upload
from ._wake import MAX_SECONDS, AsyncWakeHandler, Headers
from ._worker import AsyncWorker, WorkerOptions

T = TypeVar("T")


def _blocking(items: AsyncGenerator[T, None]) -> Generator[T, None, None]:
    # A generator that begins outside of the loop would be closed without one when Python exits.
    async def next_item() -> T:
        return await anext(items)

    try:
        while True:
            yield wait(next_item())
    except StopAsyncIteration:
        return
    except GeneratorExit:
        # The garbage collector may run this in the loop's own thread, so do not wait.
        if not sys.is_finalizing():
            loop = background.loop()
            loop.call_soon_threadsafe(loop.create_task, items.aclose())
        raise


class Transaction:
    """A transaction that stays open between statements. Repeat it after WriteConflict."""

    def __init__(self, transaction: AsyncTransaction) -> None:
        self._transaction = transaction

    def __enter__(self) -> Self:
        wait(self._transaction.__aenter__())
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        wait(self._transaction.__aexit__(kind))

    def sql(self, sql: str, params: Params = (), **options: Unpack[UserOption]) -> Result:
        """Runs a statement in the transaction."""
        return wait(self._transaction.sql(sql, params, **options))


class Job(Message):
    """A message that a handler is working on. Without its lease, its methods raise LeaseLost."""

    def __init__(self, job: AsyncJob) -> None:
        super().__init__(**vars(job._message))
        self._job = job
        self._steps = job._steps

    @property
    def cancelled(self) -> bool:
        """True after a cancel, a lost lease, a timeout or the grace time. The handler should end.

        After a cancel it has 10 s, in which its job works and a return commits its writes.
        """
        return self._job.cancelled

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
        self._job.write(sql, params, as_user=as_user, files=files)

    def step(self, name: str, function: Callable[[], object]) -> Any:
        """Calls the function, and commits its result with its writes, unless an earlier run has.

        Returns the result as it is read back from JSON. A name that repeats is numbered. A new step
        of a cancelled job raises Cancelled.
        """
        with self._steps.running(name, function) as step:
            if not self._steps.can_begin(step) and (record := wait(self._steps.find(step))):
                return record["result"]
            with self._steps.traced(step):
                return wait(self._steps.store(step, function()))

    def note(self, text: str) -> None:
        """Sets the note of the step from whose function it is called.

        The history keeps its first 200 bytes, and the console shows them to operators.
        """
        self._job.note(text)

    def wait_for(self, name: str, timeout: float | None = None) -> Any:
        """Returns the value of a signal, or raises WaitTimeout after `timeout` seconds.

        If it has to wait, the handler ends, its writes outside of steps are discarded, and it later
        runs again from the top.
        """
        return self.wait_for_signal(name, timeout).value

    def wait_for_signal(self, name: str, timeout: float | None = None) -> Signal:
        """Same as `wait_for`, but returns the signal with its sender."""
        return wait(self._steps.signal(name, timeout))

    def sleep(self, seconds: float) -> None:
        """Ends the handler as `wait_for` does. It runs again after this time, and then goes on."""
        wait(self._steps.sleep(seconds))

    def spawn(self, name: str, topic: str, group: str, payload: object) -> Child:
        """Appends a job with a JSON payload for this group, as a step, and so only once.

        The child has the user and the trace of this job, but no key. A cancel reaches it too.
        """
        with self._steps.running(name, self.spawn) as step:
            return wait(self._steps.spawn(step, topic, group, payload))

    def join(self, children: Iterable[Child], timeout: float | None = None) -> list[Any]:
        """Waits as `wait_for` does, and returns the results of the children in their order.

        Raises ChildFailed as soon as one has ended without a result, and WaitTimeout after
        `timeout` seconds. The others then go on, and can be joined again.
        """
        return wait(self._steps.join(names_of(children), timeout))

    def race(self, name: str, members: Mapping[str, RaceMember]) -> Winner:
        """Waits as `wait_for` does, and returns the name and the value of the first member to end.

        A member is `{"signal": name}`, `{"seconds": n}` or `{"children": children}`. Its value is
        that of `wait_for_signal`, `sleep` or `join`, which can raise ChildFailed. Later runs get
        the same winner, and the losers use no signal.
        """
        return wait(self._steps.race(name, members))

    def query(self, sql: str, params: Params = (), *, as_user: bool | str | None = True) -> Result:
        """Runs a query now, as the message's user or the one named, such as `job.writer`.

        It sees only writes that a step has committed. With `as_user=False` it runs as the worker.
        None is an error, so that a message without a writer does not get the worker's rights.
        """
        return wait(self._job.query(sql, params, as_user=as_user))

    def download(self, file: File, table: str | None = None) -> bytes:
        """Returns the content of a file of the message's user, by default in its table."""
        return wait(self._job.download(file, table))

    @overload
    def stream(
        self,
        tokens: Iterable[str],
        into: str,
        *,
        question: object = None,
        columns: Mapping[str, object] | None = None,
        as_user: bool | str | None = True,
    ) -> str: ...

    @overload
    def stream(
        self,
        tokens: Iterable[Chunk],
        into: str,
        *,
        question: object = None,
        columns: Mapping[str, object] | None = None,
        as_user: bool | str | None = True,
        message: ChatMessage | None = ...,
    ) -> ChatMessage: ...

    def stream(
        self,
        tokens: Iterable[object],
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
        user. After a cancel, it returns the text so far when the next token arrives.

        For chunks of the AI SDK it returns their message, which continues `message`. Pass that even
        as None, or a source without any chunk gives "".
        """
        with closing(self._job._writer(into, question, columns, as_user)) as writer:
            if message is not Unset.UNSET:
                writer.use_chunks(message)
            read_blocking(tokens, writer)
            return wait(writer.finish())


class Worker:
    """A member of a consumer group. `Client.worker` creates it."""

    def __init__(self, worker: AsyncWorker) -> None:
        self._worker = worker

    def run(self, *, signals: bool = True) -> None:
        """Works until `stop`, SIGTERM or SIGINT. It outlasts outages of the cluster.

        Raises an error that no retry can cure, such as an unknown topic.
        """
        self._wait(self._worker.run, signals)

    def run_until_idle(self, *, signals: bool = True) -> None:
        """Same as `run`, but also returns when no message is ready and no handler runs."""
        self._wait(self._worker.run_until_idle, signals)

    def _wait(self, run: Callable[..., Awaitable[None]], signals: bool) -> None:
        loop = background.loop()

        # `self.stop` takes a lock, which a signal handler must not do.
        def stop() -> None:
            loop.call_soon_threadsafe(self._worker.stop)

        with stop_at_signals(stop, signals):
            wait(run(signals=False), for_signals=signals)

    def stop(self) -> None:
        """Takes no more messages, and lets the handlers finish. A second call cancels them."""
        background.loop().call_soon_threadsafe(self._worker.stop)


class WakeHandler:
    """Serves the `wake_url` of a consumer group. `Client.wake_handler` creates it."""

    def __init__(self, handler: AsyncWakeHandler) -> None:
        self._handler = handler

    def __call__(self, headers: Headers, body: bytes | str, *, method: str = "POST") -> int:
        """Verifies a request, runs the waiting jobs, and returns the HTTP status to respond with.

        `body` must be unchanged. The status is 200 also if jobs have failed or are unfinished.
        """
        # The headers of a framework may be readable only in the request's thread.
        return wait(self._handler(dict(headers.items()), body, method=method))


class Client:
    """A client of a cluster, for any threads. `url` names any nodes, by default DUET_URL."""

    def __init__(
        self, url: str | Sequence[str] | None = None, **options: Unpack[ClientOptions]
    ) -> None:
        self._create: Callable[[], AsyncClient] = lambda: AsyncClient(url, **options)
        self._of_process = (os.getpid(), self._create())

    @property
    def _client(self) -> AsyncClient:
        # A forked process must not use its parent's connections.
        if self._of_process[0] != os.getpid():
            self._inherited = self._of_process
            self._of_process = (os.getpid(), self._create())
        return self._of_process[1]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes the connections."""
        wait(self._client.close())

    def logout(self) -> None:
        """Ends this client's login on all nodes, and forgets the password.

        An API key and the token of an identity provider stay valid.
        """
        wait(self._client.logout())

    def forget_token(self) -> None:
        """Lets the next call ask for a new token, for example after another user has signed in.

        Calls and transactions that have begun keep their user. Another user ends the subscriptions.
        """
        # The loop runs this before any later call.
        background.loop().call_soon_threadsafe(self._client.forget_token)

    def sql(self, sql: str, params: Params = (), **options: Unpack[SqlOptions]) -> Result:
        """Runs a statement with the values of `$1`, `$2` and so on. A write takes effect once.

        Without parameters, `sql` can have several statements. The result is that of the last.
        """
        return wait(self._client.sql(sql, params, **options))

    def batch(
        self, statements: Iterable[tuple[str, Params]], *, idempotency_key: str | None = None
    ) -> list[Result]:
        """Commits statements together in one request, which survives a change of leader."""
        return wait(self._client.batch(list(statements), idempotency_key=idempotency_key))

    def transaction(self) -> Transaction:
        """Returns a transaction for `with`, which commits unless the block raises."""
        return Transaction(self._client.transaction())

    def download(self, table: str, file: File, **options: Unpack[UserOption]) -> bytes:
        """Returns the content of a file in a row of this table."""
        return wait(self._client.download(table, file, **options))

    def file_url(self, table: str, file: File, **options: Unpack[UserOption]) -> str:
        """Returns a URL, as for `<img>`, that downloads only this file for up to five minutes."""
        return wait(self._client.file_url(table, file, **options))

    def signal(
        self, topic: str, key: Key, name: str, value: object = None, *, user: str | None = None
    ) -> int:
        """Gives a JSON value to `job.wait_for(name)` of the key's oldest unfinished message.

        Returns the number of messages that it has reached, at most one in each group. The role
        `service` or a higher one names the `user` who owns or wrote the message.
        """
        return wait(self._client.signal(topic, key, name, value, user=user))

    def cancel(self, topic: str, key: Key, *, user: str | None = None) -> int:
        """Ends the unfinished messages of a key, and returns their number. See `signal` for `user`.

        A running handler sees `job.cancelled`, and has 10 s to commit what it has.
        """
        return wait(self._client.cancel(topic, key, user=user))

    def jobs(self, topic: str, key: Key, *, user: str | None = None) -> list[JobStatus]:
        """Returns the unfinished and the failed jobs of a key. See `signal` for `user`."""
        return wait(self._client.jobs(topic, key, user=user))

    def follow(
        self, table: str, *, after: str | None = None, **query: Unpack[Query]
    ) -> Generator[Change, None, None]:
        """Yields the rows of a table and then every change. It resumes by itself."""
        return _blocking(self._client.follow(table, after=after, **query))

    def live(self, table: str, **query: Unpack[Query]) -> Generator[list[Row], None, None]:
        """Yields all rows of a table, at first and after each commit. It resumes by itself."""
        return _blocking(self._client.live(table, **query))

    def worker(
        self,
        topic: str,
        group: str,
        handler: Callable[[Job], object],
        **options: Unpack[WorkerOptions],
    ) -> Worker:
        """Returns a worker that calls `handler` for each message, each time in a new thread."""

        def call(job: AsyncJob) -> object:
            job._steps.begin_handler()
            with job._lease.span.active():
                result = handler(Job(job))
            job._lease.writes.close(HANDLER_RETURNED)
            check_result(result, "use AsyncClient", has_written=not job._lease.writes.is_empty)
            if inspect.isawaitable(result):
                raise TypeError("the handler must be a plain function; see AsyncClient")
            return result

        def in_its_thread(job: AsyncJob) -> Awaitable[object]:
            return in_thread(lambda: call(job), "duetdb handler", outlasts_cancel=True)

        check_handler(handler)
        if inspect.iscoroutinefunction(handler):
            raise TypeError("the handler is async; use AsyncClient")
        return Worker(self._client.worker(topic, group, in_its_thread, **options))

    def wake_handler(
        self,
        topic: str,
        group: str,
        handler: Callable[[Job], object],
        *,
        secret: str | Sequence[str],
        max_seconds: float = MAX_SECONDS,
        **options: Unpack[WorkerOptions],
    ) -> WakeHandler:
        """Returns a function for the group's `wake_url`, which runs a worker during each request.

        `secret` is the group's `wake_secret`, or a list while that changes. A call returns within
        `max_seconds`. Running steps get `grace_seconds` of that to commit, by default a third.
        """

        def new_worker() -> AsyncWorker:
            return self.worker(topic, group, handler, **options)._worker

        return WakeHandler(AsyncWakeHandler(new_worker, secret, max_seconds))
