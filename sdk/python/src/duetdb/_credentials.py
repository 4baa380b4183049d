"""Keeps the token of a client, and knows whose it is."""

import asyncio
import base64
import contextvars
import inspect
import json
import math
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import TypeAlias

from ._errors import AuthenticationError, Unavailable, describe
from ._loop import in_thread

Token: TypeAlias = str | Callable[[], str] | Callable[[], Awaitable[str]]
#: The issuer of a token, and its name for the user.
User: TypeAlias = tuple[str, str]

#: The issuer of the cluster's own tokens.
ISSUER = "duet"


@dataclass(eq=False)
class Bearer:
    """A token for the header `Authorization`."""

    text: str
    #: None until a node has told.
    user: User | None
    is_forgotten: bool = False


class TokenFailure(Unavailable):
    """The token function has failed. `for_caller` is what a call of the program raises."""

    def __init__(self, reason: BaseException) -> None:
        message = f"the token function has failed: {describe(reason)}"
        super().__init__(message, retryable=True)
        self.for_caller = reason if isinstance(reason, Exception) else self


def another_user(maybe_applied: bool) -> AuthenticationError:
    """Returns the error of something that began with the token of an earlier user."""
    message = "the user has signed out, or another user has signed in"
    return AuthenticationError(message, "INVALID_CREDENTIALS", maybe_applied=maybe_applied)


class Credentials:
    """The source of a client's tokens. Concurrent requests share one renewal and its result."""

    def __init__(
        self, source: tuple[str, str] | Token, log_in: Callable[[str, str], Awaitable[str]]
    ) -> None:
        self._source = source
        self._log_in = log_in
        self._last_token = ""
        self.current: Bearer | None = None
        #: True from `forget` until there is a new token.
        self.has_forgotten = False
        self._renewal: asyncio.Future[Bearer | Exception] | None = None
        self._asked_at = -math.inf
        self._calls: set[asyncio.Task[None]] = set()

    def close(self) -> None:
        for call in self._calls:
            if not call.get_loop().is_closed():
                call.cancel()
        if (renewal := self._renewal) and not (renewal.done() or renewal.get_loop().is_closed()):
            renewal.set_result(RuntimeError("the client has been closed"))

    def forget(self) -> None:
        """Lets the next request ask for a token, and not share a renewal that began earlier."""
        if self.current:
            self.current.is_forgotten = True
        self.current = self._renewal = None
        self.has_forgotten = True

    async def forget_password(self) -> bool:
        """Replaces a password by the token of its last login. Returns false without a token."""
        if isinstance(self._source, tuple):
            loop = asyncio.get_running_loop()
            if renewals := [call for call in self._calls if call.get_loop() is loop]:
                await asyncio.wait(renewals)
            self._source = self._last_token
        return self._source != ""

    def refuse(self, bearer: Bearer) -> None:
        """Notes that a node has refused a token."""
        if self.current is bearer:
            self.current = None

    async def valid(self, patience: float, *, gives_up: bool) -> Bearer:
        """Returns the current token, or a new one.

        A function that has taken `patience` seconds is called again. With `gives_up`, the wait for
        it fails then. Otherwise it goes on, because the function may wait for a person.
        """
        if self.current:
            return self.current
        loop = asyncio.get_running_loop()
        if self._renewal is None or self._renewal.done() or self._renewal.get_loop() is not loop:
            self._renewal, self._asked_at = loop.create_future(), -math.inf
        renewal, now = self._renewal, time.monotonic()
        patience = patience if callable(self._source) else math.inf
        if now - self._asked_at >= patience:
            self._asked_at = now
            call = asyncio.create_task(self._renew(renewal))
            self._calls.add(call)
            call.add_done_callback(self._calls.discard)
        await asyncio.wait([renewal], timeout=self._asked_at + patience - now if gives_up else None)
        if not renewal.done():
            raise TokenFailure(Unavailable(f"no token after {patience} s", retryable=True))
        if isinstance(outcome := renewal.result(), Exception):
            raise outcome
        return outcome

    async def _renew(self, renewal: asyncio.Future[Bearer | Exception]) -> None:
        outcome: Bearer | Exception
        try:
            outcome = await self._ask()
        except Exception as error:
            outcome = TokenFailure(error) if callable(self._source) else error
        except BaseException as error:
            # SystemExit would end the event loop.
            outcome = TokenFailure(error)
        if renewal.done():
            return
        if isinstance(outcome, Bearer):
            outcome.is_forgotten = renewal is not self._renewal
            if not outcome.is_forgotten:
                self.current, self.has_forgotten = outcome, False
        renewal.set_result(outcome)

    async def _ask(self) -> Bearer:
        source = self._source
        if source == "":
            raise AuthenticationError("the client has logged out", "MISSING_AUTHORIZATION")
        if not callable(source):
            # Only a function can change the user.
            text = source if isinstance(source, str) else await self._log_in(*source)
            self._last_token = text
            return Bearer(text, ("", ""))
        # A plain function may block while it asks an identity provider.
        context = contextvars.copy_context()
        token: object = await in_thread(lambda: context.run(source), "duetdb token")
        if inspect.isawaitable(token):
            token = await token
        if token is None or not (text := str(token)):
            message = "the token function returned no token"
            raise AuthenticationError(message, "MISSING_AUTHORIZATION")
        if not (text.isascii() and text.isprintable() and text == text.rstrip()):
            raise ValueError("the token has invalid characters")
        return Bearer(text, _claimed_user(text))


def _claimed_user(token: str) -> User | None:
    """Returns the user of a JWT. The nodes check its signature."""
    try:
        _, payload, _ = token.split(".")
        claims = json.loads(base64.urlsafe_b64decode(payload + "=="))
        return claims["iss"], claims["sub"]
    except (ValueError, KeyError, TypeError):
        return None
