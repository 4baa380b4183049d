"""The requests that concern one leased message."""

import asyncio
import time
from typing import Any

from ._api import Api, new_key
from ._errors import Error, LeaseLost, Reject, RetryLater
from ._sql import Result, Statement, literal, qualified, statement
from ._transport import Request

# The server keeps 4 KiB of an error.
_ERROR_CHARACTERS = 4096
_BACKOFF_MAX_SECONDS = 300


class Lease:
    """A worker's claim to a message."""

    def __init__(self, api: Api, group: str, seconds: int, delivery: dict[str, Any]) -> None:
        self.api = api
        self.id: str = delivery["lease_id"]
        self.message: dict[str, Any] = delivery["messages"][0]
        #: True once the work can no longer be committed.
        self.is_lost = False
        self._group = group
        self._seconds = seconds
        self._expires_at = time.monotonic() + seconds
        # A node that hangs must not use up the lease, so leave time to try another one.
        self._timeout = min(max(seconds / 6, 1), 10)

    def check(self) -> None:
        """Raises LeaseLost if the lease is known to be lost."""
        if self.is_lost:
            raise LeaseLost("the worker no longer holds the message", "LEASE_LOST")

    async def keep(self) -> None:
        """Extends the lease. Returns when it is lost, or has expired without a response."""
        while True:
            await asyncio.sleep(max(0, self._expires_at - time.monotonic() - self._seconds * 2 / 3))
            sent_at = time.monotonic()
            try:
                # After a stall of this process the lease may still hold, so ask at least once.
                async with asyncio.timeout(max(self._expires_at - sent_at, self._timeout)):
                    body = {"lease_seconds": self._seconds}
                    await self._post("extend", body, {}, retry_for=self._seconds)
            except (Error, TimeoutError):
                self.is_lost = True
                return
            self._expires_at = sent_at + self._seconds

    async def write(self, write: Statement) -> None:
        """Commits a statement that may be repeated, if the lease still lasts."""
        await self.api.sql({"statements": [self._own("FENCE"), write]}, {}, timeout=self._timeout)

    async def commit(self, writes: list[Statement], *, wants_next: bool) -> "Lease | None":
        """Commits the writes together with the acknowledgement.

        With `wants_next`, the same commit leases the next message, if one is ready.
        """
        body: Statement = {"statements": [*writes, self._own("ACK")]}
        if wants_next:
            body["next"] = {"lease_seconds": self._seconds, "payload_format": "json"}
        delivery = (await self.api.response(body, new_key())).get("next")
        if not delivery or not delivery["messages"]:
            return None
        return Lease(self.api, self._group, self._seconds, delivery)

    async def release(self, reason: BaseException) -> None:
        """Returns the message to its group."""
        text = f"{type(reason).__name__}: {reason}"[:_ERROR_CHARACTERS]
        body: dict[str, Any] = {"error": text.encode(errors="replace").decode()}
        if isinstance(reason, RetryLater):
            body = {"delay_ms": round(reason.seconds * 1000), "count_attempt": False}
        elif isinstance(reason, Reject):
            body["reject"] = True
        elif await self._retries_without_end():
            seconds = 2 ** min(self.message["deliveries"] - 1, 9)
            body["delay_ms"] = min(seconds, _BACKOFF_MAX_SECONDS) * 1000
        await self._post("nack", body, new_key(), retry_for=self._seconds)

    async def _retries_without_end(self) -> bool:
        """Returns true if the group has neither a backoff nor a limit on attempts."""
        sql = """SELECT options::jsonb AS options FROM system.consumer_groups
                 WHERE topic_id = $1 AND group_id = $2 LIMIT 1"""
        query = statement(sql, [self.message["topic_id"], self._group])
        groups = Result((await self.api.sql(query, {}))[0])
        options = (groups[0]["options"] if groups else None) or {}
        return not options.get("backoff_ms") and not options.get("max_deliveries")

    def _own(self, verb: str) -> Statement:
        topic, group = qualified(self.message["topic_id"]), literal(self._group)
        return statement(f"{verb} {topic} GROUP {group} LEASE $1", [self.id])

    async def _post(
        self, route: str, fields: dict[str, Any], headers: dict[str, str], retry_for: float
    ) -> None:
        names = {"topic_id": self.message["topic_id"], "group_id": self._group, "lease_id": self.id}
        content = {"json": names | fields}
        request = Request("POST", f"/v1/api/topics/{route}", content, headers)
        request.timeout, request.retry_for = self._timeout, retry_for
        await self.api.transport.send(request)
