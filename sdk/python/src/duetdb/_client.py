"""The client for asyncio."""

import os
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Mapping, Sequence
from functools import partial
from ssl import SSLContext
from typing import Self, TypedDict, Unpack

from . import _live, _notify
from ._api import Api, new_key
from ._credentials import Token
from ._job import AsyncJob
from ._live import Change, Query
from ._notify import JobStatus, Key
from ._options import UserOption, check_options, check_values, or_default
from ._sql import Params, Result, statement
from ._transaction import AsyncTransaction
from ._transport import Transport
from ._values import File, Row, Upload, Vectors
from ._wake import MAX_SECONDS, AsyncWakeHandler
from ._worker import AsyncWorker, WorkerOptions


class ClientOptions(TypedDict, total=False):
    """A client's settings. Credentials default to DUET_TOKEN, or DUET_USER and DUET_PASSWORD."""

    user: str
    password: str
    #: An API key or a token, or a function that returns a new token whenever it is called.
    token: Token
    #: The namespace of unqualified names.
    namespace: str
    #: The deadline of a statement in seconds. Default: 30.
    timeout: float
    #: The seconds after a request's first failure in which it is repeated. Default: 30.
    retry_for: float
    #: The certificates for `https`.
    ssl: SSLContext
    #: With "numbers", a VECTOR arrives as a list of floats. Default: "strings".
    vectors: Vectors


class SqlOptions(TypedDict, total=False):
    """The settings of one statement."""

    #: The content of each `FILE('name')` in the statement.
    files: Mapping[str, Upload]
    #: Runs the statement on the rows of this user.
    as_user: str
    #: Makes the write take effect once within 24 hours, also if the program runs it again.
    idempotency_key: str
    timeout: float


def _urls(url: str | Sequence[str] | None) -> list[str]:
    url = os.environ.get("DUET_URL", "http://127.0.0.1:8080") if url is None else url
    urls = [each.strip().rstrip("/") for each in (url.split(",") if isinstance(url, str) else url)]
    if not urls or not all(each.startswith(("http://", "https://")) for each in urls):
        raise ValueError(f"expected URLs such as http://127.0.0.1:8080, but got {url!r}")
    return urls


def _credentials(options: ClientOptions) -> tuple[str, str] | Token:
    is_given = any(options.get(name) for name in ("user", "password", "token"))
    if token := options.get("token") if is_given else os.environ.get("DUET_TOKEN"):
        return token
    user = options.get("user") or os.environ.get("DUET_USER")
    password = options.get("password") or os.environ.get("DUET_PASSWORD")
    if not (user and password):
        raise ValueError(
            "no credentials: pass user and password, or token, "
            "or set DUET_USER and DUET_PASSWORD, or DUET_TOKEN"
        )
    return user, password


def _key(key: str | None) -> dict[str, str]:
    return new_key() if key is None else {"Idempotency-Key": key}


class AsyncClient:
    """A client of a cluster, for one loop at a time. `url` names any nodes, by default DUET_URL."""

    def __init__(
        self, url: str | Sequence[str] | None = None, **options: Unpack[ClientOptions]
    ) -> None:
        check_options(options, ClientOptions)
        timeout, retry_for = options.get("timeout") or 30, or_default(options.get("retry_for"), 30)
        vectors: Vectors = or_default(options.get("vectors"), "strings")
        if vectors not in ("strings", "numbers"):
            raise ValueError(f'vectors must be "strings" or "numbers", not {vectors!r}')
        credentials = _credentials(options)
        transport = Transport(_urls(url), credentials, timeout, retry_for, options.get("ssl"))
        self._api = Api(transport, options.get("namespace"), vectors)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Closes the connections."""
        await self._api.transport.close()

    async def logout(self) -> None:
        """Ends this client's login on all nodes, and forgets the password.

        An API key and the token of an identity provider stay valid.
        """
        await self._api.transport.log_out()

    def forget_token(self) -> None:
        """Lets the next call ask for a new token, for example after another user has signed in.

        Calls and transactions that have begun keep their user. Another user ends the subscriptions.
        """
        self._api.transport.credentials.forget()

    async def sql(self, sql: str, params: Params = (), **options: Unpack[SqlOptions]) -> Result:
        """Runs a statement with the values of `$1`, `$2` and so on. A write takes effect once.

        Without parameters, `sql` can have several statements. The result is that of the last.
        """
        check_options(options, SqlOptions)
        body = statement(sql, params, options.get("as_user"))
        key = _key(options.get("idempotency_key"))
        if files := options.get("files"):
            with self._api.form(body, files, key) as request:
                return await self._api.result(request)
        request = self._api.request(body, key, timeout=options.get("timeout"))
        return await self._api.result(request)

    async def batch(
        self, statements: Iterable[tuple[str, Params]], *, idempotency_key: str | None = None
    ) -> list[Result]:
        """Commits statements together in one request, which survives a change of leader."""
        check_values(idempotency_key=idempotency_key)
        body = [statement(sql, params) for sql, params in statements]
        if not body:
            return []
        response = await self._api.transport.json(self._api.request(body, _key(idempotency_key)))
        results = [Result(each, self._api.vectors) for each in response["results"]]
        for each in results:
            each.log_index = results[-1].log_index
        return results

    def transaction(self) -> AsyncTransaction:
        """Returns a transaction for `async with`, which commits unless the block raises."""
        return AsyncTransaction(self._api)

    async def download(self, table: str, file: File, **options: Unpack[UserOption]) -> bytes:
        """Returns the content of a file in a row of this table."""
        check_options(options, UserOption)
        return await self._api.download(table, file, options.get("as_user"))

    async def file_url(self, table: str, file: File, **options: Unpack[UserOption]) -> str:
        """Returns a URL, as for `<img>`, that downloads only this file for up to five minutes."""
        check_options(options, UserOption)
        return await self._api.file_url(table, file, options.get("as_user"))

    async def signal(
        self, topic: str, key: Key, name: str, value: object = None, *, user: str | None = None
    ) -> int:
        """Gives a JSON value to `job.wait_for(name)` of the key's oldest unfinished message.

        Returns the number of messages that it has reached, at most one in each group. The role
        `service` or a higher one names the `user` who owns or wrote the message.
        """
        return await _notify.signal(self._api, topic, key, name, value, user)

    async def cancel(self, topic: str, key: Key, *, user: str | None = None) -> int:
        """Ends the unfinished messages of a key, and returns their number. See `signal` for `user`.

        A running handler sees `job.cancelled`, and has 10 s to commit what it has.
        """
        return await _notify.cancel(self._api, topic, key, user)

    async def jobs(self, topic: str, key: Key, *, user: str | None = None) -> list[JobStatus]:
        """Returns the unfinished and the failed jobs of a key. See `signal` for `user`."""
        return await _notify.jobs(self._api, topic, key, user)

    def follow(
        self, table: str, *, after: str | None = None, **query: Unpack[Query]
    ) -> AsyncGenerator[Change, None]:
        """Yields the rows of a table and then every change. It resumes by itself."""
        check_options(query, Query)
        check_values(after=after)
        return _live.follow(self._api, table, query, after)

    def live(self, table: str, **query: Unpack[Query]) -> AsyncGenerator[list[Row], None]:
        """Yields all rows of a table, at first and after each commit. It resumes by itself."""
        check_options(query, Query)
        return _live.live(self._api, table, query)

    def worker(
        self,
        topic: str,
        group: str,
        handler: Callable[[AsyncJob], Awaitable[object]],
        **options: Unpack[WorkerOptions],
    ) -> AsyncWorker:
        """Returns a worker that calls `handler` for each message once it runs."""
        return AsyncWorker(self._api, topic, group, handler, **options)

    def wake_handler(
        self,
        topic: str,
        group: str,
        handler: Callable[[AsyncJob], Awaitable[object]],
        *,
        secret: str | Sequence[str],
        max_seconds: float = MAX_SECONDS,
        **options: Unpack[WorkerOptions],
    ) -> AsyncWakeHandler:
        """Returns a function for the group's `wake_url`, which runs a worker during each request.

        `secret` is the group's `wake_secret`, or a list while that changes. A call returns within
        `max_seconds`. Running steps get `grace_seconds` of that to commit, by default a third.
        """
        new_worker = partial(self.worker, topic, group, handler, **options)
        return AsyncWakeHandler(new_worker, secret, max_seconds)
