"""Runs a worker for the time of one request, which the leader has signed by Standard Webhooks."""

import hmac
import math
import re
import time
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from typing import Protocol

from ._json import loads
from ._lease import log
from ._options import check_values, or_default
from ._worker import AsyncWorker

#: The default time in which a request gets its response.
MAX_SECONDS = 25
# A larger body gets 413.
_BODY_MAX_BYTES = 16 * 1024
# A signature whose time differs more from the clock gets 401.
_TOLERANCE_SECONDS = 300


class Headers(Protocol):
    """The headers of a request, as a dict or as the object of a web framework."""

    def items(self) -> Iterable[tuple[str, str]]: ...


class AsyncWakeHandler:
    """Serves the `wake_url` of a consumer group. `AsyncClient.wake_handler` creates it."""

    def __init__(
        self,
        new_worker: Callable[[], AsyncWorker],
        secret: str | Sequence[str],
        max_seconds: float,
    ) -> None:
        check_values(max_seconds=max_seconds)
        self._seconds: float = or_default(max_seconds, MAX_SECONDS)
        if not 0 < self._seconds < math.inf:
            raise ValueError(f"max_seconds must be positive and finite, but is {max_seconds}")
        self._keys = _keys(secret)
        self._new_worker = new_worker
        # This also checks the worker's options before the first request.
        worker = new_worker()
        worker._limit_to(self._seconds)
        self._topic, self._group = worker._topic, worker._group

    async def __call__(self, headers: Headers, body: bytes | str, *, method: str = "POST") -> int:
        """Verifies a request, runs the waiting jobs, and returns the HTTP status to respond with.

        `body` must be unchanged. The status is 200 also if jobs have failed or are unfinished.
        """
        if method != "POST":
            return 405
        body = body.encode(errors="replace") if isinstance(body, str) else body
        if not isinstance(body, bytes | bytearray):
            raise TypeError(f"body must be the request's bytes or text, not {type(body).__name__}")
        if len(body) > _BODY_MAX_BYTES:
            return 413
        if not self._is_signed(headers, body):
            return 401
        if not self._is_for_group(body):
            return 400
        try:
            await self._new_worker()._run_for(self._seconds)
        except Exception:
            log.exception("cannot consume %s", self._topic)
            return 500
        return 200

    def _is_signed(self, headers: Headers, body: bytes) -> bool:
        named = {name.lower(): value for name, value in headers.items()}
        request_id, sent_at, signatures = (
            named.get(f"webhook-{name}", "").encode(errors="replace")
            for name in ("id", "timestamp", "signature")
        )
        if not (request_id and re.fullmatch(rb"\d{1,12}", sent_at)):
            return False
        if abs(time.time() - int(sent_at)) > _TOLERANCE_SECONDS:
            return False
        content = b".".join([request_id, sent_at, body])
        valid = [b"v1," + b64encode(hmac.digest(key, content, "sha256")) for key in self._keys]
        return any(hmac.compare_digest(it, each) for it in signatures.split() for each in valid)

    def _is_for_group(self, body: bytes) -> bool:
        with suppress(ValueError):
            match loads(body.decode()):
                case {"type": "duet.wake", "data": {"topic": self._topic, "group": self._group}}:
                    return True
        return False


def _keys(secret: object) -> list[bytes]:
    """Returns the keys of one secret or of several. No error contains a secret."""
    secrets = [secret] if isinstance(secret, str) else secret
    if not isinstance(secrets, Sequence) or not all(isinstance(it, str) for it in secrets):
        raise TypeError("secret must be the group's wake_secret, or a list of such secrets")
    with suppress(ValueError):
        keys = [b64decode(each.removeprefix("whsec_"), validate=True) for each in secrets]
        if keys and all(24 <= len(key) <= 64 for key in keys):
            return keys
    raise ValueError("secret must be whsec_ followed by 24 to 64 bytes in base64")
