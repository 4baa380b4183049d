"""Sends requests: chooses a node, keeps a valid token, and retries."""

import asyncio
import inspect
import random
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from ssl import SSLContext
from typing import Any, Literal, TypeAlias

import httpx

from ._errors import (
    AuthenticationError,
    Error,
    PermissionDenied,
    Unavailable,
    WriteConflict,
    from_response,
)

Token: TypeAlias = str | Callable[[], str] | Callable[[], Awaitable[str]]

_CONNECT_SECONDS = 3.0
# The client waits this much longer than the deadline, so that the server's own error arrives.
_GRACE_SECONDS = 2.0
_NOT_SENT = (httpx.ConnectError, httpx.ConnectTimeout)


@dataclass
class Request:
    """A request that is not bound to a node."""

    method: str
    path: str
    #: Arguments for httpx, such as `json` or `params`.
    content: dict[str, Any] = field(default_factory=dict)
    headers: dict[str, str] = field(default_factory=dict)
    #: After which failures it is sent again. A conflict ends an open transaction.
    repeat: Literal["always", "unless_conflict", "if_not_sent"] = "always"
    #: The deadline of one attempt, and the time for retries. None stands for the client's.
    timeout: float | None = None
    retry_for: float | None = None
    #: If set, the body is left unread, and may be silent for this many seconds.
    stream_silence: float | None = None
    needs_token: bool = True


def backoff(failures: int) -> float:
    """Returns the seconds to wait after this many failures in a row."""
    return min(1.0, 0.05 * 2.0 ** min(failures, 5)) * random.uniform(0.5, 1)


class Transport:
    """The connections and the token of a client."""

    def __init__(
        self,
        urls: Sequence[str],
        credentials: tuple[str, str] | Token,
        timeout: float,
        retry_for: float,
        ssl: SSLContext | None,
    ) -> None:
        self._urls = urls
        self._node = 0
        #: True once any node has responded.
        self.has_connected = False
        self._timeout = timeout
        self._retry_for = retry_for
        self._credentials = credentials
        self._token: str | None = None
        self._renewal: asyncio.Task[str] | None = None
        # Streams and polls keep their connections, so a limit would let them block other requests.
        limits = httpx.Limits(max_connections=None, max_keepalive_connections=32)
        self._http = httpx.AsyncClient(limits=limits, verify=ssl or True)

    async def close(self) -> None:
        if self._renewal:
            self._renewal.cancel()
        await self._http.aclose()

    async def json(self, request: Request) -> Any:
        """Returns the body of a successful response."""
        response = await self.send(request)
        try:
            return response.json()
        except ValueError:
            raise Error(f"{response.url} did not respond with JSON; is it a Duet node?") from None

    async def send(self, request: Request) -> httpx.Response:
        """Returns the first successful response, or raises the last error."""
        retry_for = self._retry_for if request.retry_for is None else request.retry_for
        give_up_at: float | None = None
        failures, maybe_applied, has_renewed = 0, False, False
        while True:
            try:
                token = await self._valid_token() if request.needs_token else None
            except Error as error:
                error.maybe_applied = maybe_applied
                raise
            node = self._node
            outcome = await self._attempt(self._urls[node], request, token)
            if isinstance(outcome, httpx.Response):
                return outcome
            maybe_applied |= outcome.maybe_applied
            if token and isinstance(outcome, AuthenticationError) and not has_renewed:
                has_renewed = True
                if self._token == token:
                    self._token = None
                continue
            if isinstance(outcome, Unavailable) and self._node == node:
                self._node = (node + 1) % len(self._urls)
            failures += 1
            give_up_at = give_up_at or time.monotonic() + retry_for
            ends_pass = failures % len(self._urls) == 0
            # If no node has ever responded, the URLs are probably wrong.
            is_late = time.monotonic() >= give_up_at or (ends_pass and not self.has_connected)
            if is_late or not _may_repeat(request, outcome):
                # These errors arise before the server looks for an earlier attempt.
                if isinstance(outcome, Unavailable | AuthenticationError | PermissionDenied):
                    outcome.maybe_applied = maybe_applied
                raise outcome
            if ends_pass:
                await asyncio.sleep(backoff(failures // len(self._urls) - 1))

    async def _attempt(
        self, url: str, request: Request, token: str | None
    ) -> httpx.Response | Error:
        timeout = request.timeout or self._timeout
        headers = {"Duet-Timeout-Ms": str(max(1, round(timeout * 1000))), **request.headers}
        if "files" in request.content:
            # Without this header, the deadline begins after the upload.
            del headers["Duet-Timeout-Ms"]
            timeout = max(timeout, 30)
        if token:
            headers["Authorization"] = f"Bearer {token}"
        silence = request.stream_silence or timeout + _GRACE_SECONDS
        limits = httpx.Timeout(silence, connect=min(timeout, _CONNECT_SECONDS))
        bound = self._http.build_request(
            request.method, url + request.path, headers=headers, timeout=limits, **request.content
        )
        try:
            response = await self._http.send(bound, stream=request.stream_silence is not None)
            self.has_connected = True
            if response.is_success:
                return response
            await response.aread()
            return from_response(response)
        except httpx.LocalProtocolError:
            # Its text would show the header, which may be the token.
            raise ValueError("the token or the idempotency key has invalid characters") from None
        except httpx.TransportError as cause:
            return Unavailable(
                f"no response from {url}: {str(cause) or type(cause).__name__}",
                "NO_RESPONSE",
                retryable=True,
                maybe_applied=not isinstance(cause, _NOT_SENT),
            )

    async def _valid_token(self) -> str:
        """Returns the current token. Concurrent requests share one login and its result."""
        if self._token is not None:
            return self._token
        if self._renewal is None or self._renewal.done():
            self._renewal = asyncio.create_task(self._renew())
            # Do not log its error as unhandled if all requests were cancelled.
            self._renewal.add_done_callback(lambda task: task.cancelled() or task.exception())
        return await asyncio.shield(self._renewal)

    async def _renew(self) -> str:
        source = self._credentials
        if isinstance(source, tuple):
            login = {"json": {"user": source[0], "password": source[1]}}
            request = Request("POST", "/v1/api/auth/login", login, needs_token=False)
            token = (await self.json(request))["access_token"]
        elif isinstance(source, str):
            token = source
        else:
            # A plain function may block while it asks an identity provider.
            token = await asyncio.to_thread(source)
            if inspect.isawaitable(token):
                token = await token
        self._token = str(token)
        return self._token


def _may_repeat(request: Request, error: Error) -> bool:
    if request.repeat == "if_not_sent":
        return error.code == "NO_RESPONSE" and not error.maybe_applied
    if error.maybe_applied:
        return True
    if isinstance(error, WriteConflict):
        return request.repeat == "always"
    # A statement that was too slow would be too slow again.
    return error.retryable and error.code != "DEADLINE_EXCEEDED"
