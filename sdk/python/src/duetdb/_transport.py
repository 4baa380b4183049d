"""Sends requests: chooses a node, keeps a valid token, and retries."""

import asyncio
import logging
import random
import time
from collections.abc import Sequence
from functools import lru_cache, partial
from http.cookiejar import CookieJar
from ssl import SSLContext
from typing import Any, cast

import httpx

from ._commits import Body
from ._connections import Connections
from ._credentials import ISSUER, Bearer, Credentials, Token, TokenFailure, User, another_user
from ._errors import (
    AuthenticationError,
    Error,
    PermissionDenied,
    Unavailable,
    WriteConflict,
    foreign,
    from_response,
    has_unknown_outcome,
)
from ._json import loads
from ._nodes import Interrupted, Node, WatchedStream
from ._request import Request
from ._responses import is_of_node
from ._sockets import use_asyncio

log = logging.getLogger("duetdb")

_CONNECT_SECONDS = 3.0
# The client waits this much longer than the deadline, so that the server's own error arrives.
_GRACE_SECONDS = 2.0
# The longest deadline that the server takes.
_DEADLINE_MAX_SECONDS = 600
# The time after which a call of the program, or other work, asks a silent token function again.
_TOKEN_CALL_SECONDS = 30
_TOKEN_BACKGROUND_SECONDS = 10
# The user of a client whose token function has no token after `forget_token`.
_NOBODY: User = ("", "nobody")
_LOGIN, _ME = "/v1/api/auth/login", "/v1/api/auth/me"
_NOT_SENT = (httpx.ConnectError, httpx.ConnectTimeout)

_parsed_url = lru_cache(maxsize=128)(httpx.URL)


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
        #: True once any URL has responded.
        self.has_connected = False
        # True once a response has certainly come from a node, and not from a proxy.
        self._has_met_node = False
        # The paths of the polls whose foreign responses are in the log, until these polls succeed.
        self._reported_paths: set[str] = set()
        self._timeout = timeout
        self._retry_for = retry_for
        self.credentials = Credentials(credentials, self._log_in)
        self._user: User | None = None
        self._has_reported_token = False
        # Streams and polls keep their connections, so a limit would let them block other requests.
        limits = httpx.Limits(max_connections=None, max_keepalive_connections=32)
        ssl = ssl or httpx.create_ssl_context()
        # A load balancer may choose the node by a cookie.
        new_client = partial(httpx.AsyncClient, limits=limits, verify=ssl, cookies=CookieJar())
        self._new_client = lambda: use_asyncio(new_client())
        self._urls = list(urls)
        self._by_loop: dict[asyncio.AbstractEventLoop, Connections] = {}
        self._is_closed = False

    @property
    def url(self) -> str:
        """The URL of the node that gets the next request."""
        return self._connections.nodes.preferred.url

    @property
    def _connections(self) -> Connections:
        """Those of the running loop. A serverless function may have a new loop for each call."""
        loop = asyncio.get_running_loop()
        if loop not in self._by_loop or self._by_loop[loop].is_closed:
            if self._is_closed:
                raise RuntimeError("Cannot send a request, as the client has been closed.")
            new = Connections(self._urls, self._new_client, self._attempt)
            for other, earlier in self._by_loop.copy().items():
                # A node that has failed must not delay each call again.
                new.nodes.preferred = new.nodes.all[self._urls.index(earlier.nodes.preferred.url)]
                if other.is_closed():
                    self._by_loop.pop(other, None)
            self._by_loop[loop] = new
        return self._by_loop[loop]

    async def close(self) -> None:
        self._is_closed = True
        self.credentials.close()
        for loop, connections in self._by_loop.copy().items():
            if not loop.is_closed():
                await connections.close()

    async def log_out(self) -> None:
        if await self.credentials.forget_password():
            await self.json(Request("POST", "/v1/api/auth/logout", {"json": {}}))

    def check_user(self, bearer: Bearer | None) -> None:
        """Raises AuthenticationError if the client has since got the token of another user."""
        if bearer and bearer.user and self._user and bearer.user != self._user:
            raise another_user(False)

    async def json(self, request: Request) -> Any:
        """Returns the body of a successful response."""
        response = await self._send(request)
        return _body(response) if isinstance(response, httpx.Response) else response

    async def send(self, request: Request) -> httpx.Response:
        """Returns the first successful response, or raises the last error. Commits use `json`."""
        return cast(httpx.Response, await self._send(request))

    async def _send(self, request: Request) -> httpx.Response | Body:
        own = self._connections
        request.may_share = own.commits.takes(request)
        if request.is_background and not (request.is_urgent or request.may_share):
            # A request takes many turns of the loop. If hundreds of jobs began theirs at once, each
            # turn would be long, and the tokens of other jobs would wait for all of them.
            async with own.starts:
                await asyncio.sleep(0)
        retry_for = self._retry_for if request.retry_for is None else request.retry_for
        count = len(own.nodes.all)
        give_up_at: float | None = None
        failures, has_renewed, is_refused = 0, False, False
        keeps_user = request.bearer is not None
        # The nodes that the request has left because they seemed to hang.
        left: list[Node] = []
        while True:
            bearer = await self._bearer(request, keeps_user and not is_refused)
            node = own.nodes.preferred
            if not (failure := await self._identify(node, bearer, request.timeout, left)):
                if keeps_user and bearer and request.bearer and bearer.user != request.bearer.user:
                    raise another_user(request.is_in_doubt)
                request.bearer = bearer
            attempt = own.commits.attempt if request.may_share else self._attempt
            request.may_share = False
            outcome = failure or await attempt(node, request, left)
            if not isinstance(outcome, Error):
                self._reported_paths.discard(request.path)
                return outcome
            outcome = self._as_outage(request, outcome, maybe_applied=not failure) or outcome
            request.is_in_doubt |= outcome.maybe_applied
            is_refused = isinstance(outcome, AuthenticationError) and not has_renewed
            # Only a call whose very first attempt is refused can go on as another user.
            keeps_user |= not is_refused or bool(bearer and bearer.is_forgotten)
            if bearer and is_refused:
                has_renewed = True
                self.credentials.refuse(bearer)
                continue
            if isinstance(outcome, Unavailable):
                # The token may expire again during a long outage.
                has_renewed = False
                own.nodes.leave(node)
            failures += 1
            give_up_at = give_up_at or time.monotonic() + retry_for
            ends_pass = failures % count == 0
            # If no node has ever responded, the URLs are probably wrong.
            is_late = time.monotonic() >= give_up_at or (ends_pass and not self.has_connected)
            if is_late or not _may_repeat(request, outcome):
                # These errors arise before the server looks for an earlier attempt.
                if isinstance(outcome, Unavailable | AuthenticationError | PermissionDenied):
                    outcome.maybe_applied = request.is_in_doubt
                raise outcome
            if ends_pass:
                await asyncio.sleep(backoff(failures // count - 1))

    def _as_outage(self, request: Request, error: Error, *, maybe_applied: bool) -> Error | None:
        """Returns an outage if a poll has got a foreign response, as during a deployment."""
        if not (request.is_poll and error._is_foreign and self._has_met_node):
            return None
        if request.path not in self._reported_paths:
            self._reported_paths.add(request.path)
            log.warning("got a response that is not from a node, trying again: %s", error)
        return Unavailable(str(error), "NO_RESPONSE", retryable=True, maybe_applied=maybe_applied)

    async def _bearer(self, request: Request, may_keep: bool) -> Bearer | None:
        """Returns the token for the next attempt, which can be one that the client has dropped."""
        if not request.needs_token:
            return None
        if may_keep and (own := request.bearer):
            current = self.credentials.current
            return current if current and current.user == own.user else own
        patience = max(self._timeout, _TOKEN_CALL_SECONDS)
        if request.is_background:
            patience = min(self._timeout, _TOKEN_BACKGROUND_SECONDS)
        asked = self._connections.nodes.preferred
        try:
            bearer = await self.credentials.valid(patience, gives_up=request.is_background)
        except Error as error:
            failure = error
        else:
            self._has_reported_token = False
            return bearer
        reason = failure.for_caller if isinstance(failure, TokenFailure) else None
        if isinstance(reason, AuthenticationError) and self.credentials.has_forgotten:
            self._change_user(_NOBODY)
        if isinstance(failure, TokenFailure) and not request.is_background:
            if not request.is_in_doubt:
                raise failure.for_caller
        elif isinstance(failure, TokenFailure) and not self._has_reported_token:
            self._has_reported_token = True
            log.warning("%s; trying again", failure)
        if outage := self._as_outage(request, failure, maybe_applied=False):
            # The login has not left that node.
            self._connections.nodes.leave(asked)
            failure = outage
        failure.maybe_applied = request.is_in_doubt
        raise failure

    async def _identify(
        self, node: Node, bearer: Bearer | None, timeout: float | None, left: list[Node]
    ) -> Error | None:
        """Finds the user of a token. A new user interrupts the open streams."""
        if bearer is None:
            return None
        if bearer.user is None:
            me = Request("GET", _ME, timeout=timeout, bearer=bearer)
            outcome = await self._attempt(node, me, left)
            if isinstance(outcome, Error):
                outcome.maybe_applied = False
                return outcome
            bearer.user = (ISSUER, _body(outcome)["user"]["id"])
        if bearer is self.credentials.current:
            self._change_user(bearer.user)
        return None

    def _change_user(self, user: User) -> None:
        if user != self._user:
            self._user = user
            for each in self._connections.nodes.all:
                each.interrupt(only_streams=True)

    async def _attempt(
        self, node: Node, request: Request, left: list[Node]
    ) -> httpx.Response | Error:
        nodes = self._connections.nodes
        exchange = self._exchange(node, self._bind(node, request), request)
        try:
            # If the verdict was wrong, a second one must not keep the request from ending.
            return await (exchange if node in left else nodes.wait(node, exchange))
        except httpx.LocalProtocolError:
            # Its text would show the header, which may be the token.
            raise ValueError("the token or the idempotency key has invalid characters") from None
        except httpx.TransportError as cause:
            if isinstance(cause, Interrupted):
                left.append(node)
            return Unavailable(
                f"no response from {node.url}: {str(cause) or type(cause).__name__}",
                "NO_RESPONSE",
                retryable=True,
                maybe_applied=not isinstance(cause, _NOT_SENT),
            )

    def _bind(self, node: Node, request: Request) -> httpx.Request:
        timeout = min(request.timeout or self._timeout, _DEADLINE_MAX_SECONDS)
        headers = {"Duet-Timeout-Ms": str(max(1, round(timeout * 1000))), **request.headers}
        if "files" in request.content:
            # Without this header, the deadline begins after the upload.
            del headers["Duet-Timeout-Ms"]
            timeout = max(timeout, 30)
        if "content" in request.content:
            headers["Content-Type"] = "application/json"
        if request.traceparent:
            headers["traceparent"] = request.traceparent
        if request.bearer:
            headers["Authorization"] = f"Bearer {request.bearer.text}"
        silence = request.stream_silence or timeout + _GRACE_SECONDS
        limits = httpx.Timeout(silence, connect=min(timeout, _CONNECT_SECONDS))
        url = _parsed_url(node.url + request.path)
        return self._connections.http.build_request(
            request.method, url, headers=headers, timeout=limits, **request.content
        )

    async def _exchange(
        self, node: Node, bound: httpx.Request, request: Request
    ) -> httpx.Response | Error:
        is_stream = request.stream_silence is not None
        if is_stream:
            response = await self._connections.http.send(bound, stream=True)
        else:
            response = await self._connections.pool.send(bound, request.read)
        self.has_connected = True
        if not response.is_success:
            await response.aread()
            error = from_response(response)
            self._has_met_node |= not error._is_foreign
            return error
        if not self._has_met_node:
            self._has_met_node = is_of_node(response)
        elif (request.is_poll or request.path in (_LOGIN, _ME)) and not is_of_node(response):
            await response.aclose()
            return foreign(response, response.headers.get("Content-Type", ""))
        if is_stream:
            body = cast(httpx.AsyncByteStream, response.stream)
            response.stream = WatchedStream(body, self._connections.nodes, node)
        return response

    async def _log_in(self, user: str, password: str) -> str:
        login = {"json": {"user": user, "password": password}}
        request = Request("POST", _LOGIN, login, needs_token=False, traceparent=None)
        return str((await self.json(request))["access_token"])


def _body(response: httpx.Response) -> Any:
    try:
        return loads(response.content.decode())
    except ValueError:
        raise Error(f"{response.url} did not respond with JSON; is it a Duet node?") from None


def _may_repeat(request: Request, error: Error) -> bool:
    if request.repeat == "if_not_sent":
        return error.code == "NO_RESPONSE" and not error.maybe_applied
    if has_unknown_outcome(error):
        # Otherwise a background job has failed after a part of its work, and would say so again.
        is_of_login = isinstance(error, AuthenticationError | PermissionDenied)
        return error.retryable or is_of_login or error.code == "INTERNAL_ERROR"
    if isinstance(error, WriteConflict):
        return request.repeat == "always"
    # A statement that was too slow would be too slow again.
    return error.retryable and error.code != "DEADLINE_EXCEEDED"
