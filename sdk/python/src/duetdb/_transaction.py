"""Transactions that stay open between requests."""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Self, Unpack

from ._api import Api
from ._credentials import Bearer
from ._errors import Error, WriteConflict
from ._options import UserOption, check_options
from ._request import Request
from ._sql import Params, Result, Statement, statement
from ._values import Upload

# The COMMIT of a job can have 1 GiB, and starting again costs more than waiting.
_JOB_COMMIT_SECONDS = 600


class AsyncTransaction:
    """A transaction that stays open between statements. Repeat it after WriteConflict."""

    def __init__(self, api: Api, *, is_background: bool = False) -> None:
        self._api = api
        self._is_background = is_background
        self._headers: dict[str, str] = {}
        # All its requests have the user who began it.
        self._bearer: Bearer | None = None
        # A statement without a response may have run, so the transaction must not commit.
        self._is_in_doubt = False

    async def __aenter__(self) -> Self:
        request = Request("POST", "/v1/api/transactions", is_background=self._is_background)
        opened = await self._api.transport.json(request)
        self._headers = {"Duet-Transaction": opened["transaction_id"]}
        self._bearer, self._is_in_doubt = request.bearer, False
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        headers, self._headers = self._headers, {}
        if kind is None and not self._is_in_doubt:
            commit = self._api.request(statement("COMMIT"), headers, repeat="unless_conflict")
            if self._is_background:
                commit.timeout = commit.retry_for = _JOB_COMMIT_SECONDS
            [result] = await self._send(commit)
            if not result.get("rolled_back"):
                return
        else:
            rollback = self._api.request(statement("ROLLBACK"), headers, repeat="if_not_sent")
            rollback.timeout, rollback.retry_for, rollback.is_background = 3, 1, True
            # If this fails, the transaction expires.
            with suppress(Error):
                await self._send(rollback)
        if kind is None:
            message = "the transaction was rolled back, because one of its statements has failed"
            raise Error(message, "ROLLED_BACK")

    async def sql(self, sql: str, params: Params = (), **options: Unpack[UserOption]) -> Result:
        """Runs a statement in the transaction."""
        if not self._headers:
            raise RuntimeError("the transaction is not open; use it inside its `with` block")
        check_options(options, UserOption)
        body = statement(sql, params, options.get("as_user"))
        results = await self._run(self._api.request(body, self._headers))
        return Result(results[-1], self._api.vectors)

    async def _write(self, statements: list[Statement], files: Mapping[str, Upload]) -> None:
        """Runs several statements, or one with files."""
        if files:
            with self._api.form(statements[0], files, self._headers) as request:
                await self._run(request)
        else:
            await self._run(self._api.request(statements, self._headers))

    async def _run(self, request: Request) -> list[dict[str, Any]]:
        request.repeat = "if_not_sent"
        try:
            return await self._send(request)
        except BaseException as error:
            self._is_in_doubt |= not isinstance(error, Error) or error.maybe_applied
            if isinstance(error, Error) and error.maybe_applied:
                message = f"the transaction was rolled back, and can be repeated: {error}"
                raise WriteConflict(message, "WRITE_CONFLICT", retryable=True) from error
            raise

    async def _send(self, request: Request) -> list[dict[str, Any]]:
        request.bearer = self._bearer
        request.is_background |= self._is_background
        try:
            return list((await self._api.transport.json(request))["results"])
        finally:
            self._bearer = request.bearer
