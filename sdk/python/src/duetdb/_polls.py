"""Gets the messages for one run of a worker, and gives back those that it cannot handle."""

import asyncio
import time
import uuid
from contextlib import suppress

from ._api import Api
from ._errors import Error, RetryLater
from ._lease import Lease, worker_name
from ._request import Request

# A stopping worker waits for its polls, because a cancelled one may have leased a message.
_POLL_SECONDS = 2
_POLLS_MAX = 4
# The pause between polls that do not wait, while a handler runs.
_BUSY_PAUSE_SECONDS = 0.2
# The most abandoned claims that a poll can name.
_ABANDONED_MAX = 64
_ABANDONED_KEPT = 1024


class Polls:
    """The polls of one run, and the leases that it holds."""

    def __init__(
        self, api: Api, topic: str, group: str, lease_seconds: int, *, until_idle: bool
    ) -> None:
        self._api = api
        self._topic = topic
        self._group = group
        self._lease_seconds = lease_seconds
        self._until_idle = until_idle
        #: True once a run until idle has nothing left to do.
        self.is_idle = False
        #: The monotonic time of the first poll that has succeeded.
        self.began_at: float | None = None
        self._held: set[Lease] = set()
        self._job_ended = asyncio.Event()
        # One poll proves idleness only if no other one can get a message meanwhile.
        self._turns = asyncio.Semaphore(1 if until_idle else _POLLS_MAX)
        # The claims that may have leased a message which never arrived, the oldest first.
        self._abandoned: list[str] = []

    async def next(self, stopping: asyncio.Event) -> Lease | None:
        """Returns a message, or None if there is none for now."""
        async with self._turns:
            if stopping.is_set() or self.is_idle:
                return None
            was_busy = bool(self._held)
            self._job_ended.clear()
            lease = await self._poll(0 if self._until_idle else _POLL_SECONDS)
            if lease or not self._until_idle:
                return lease
            self.is_idle = not was_busy and not self._abandoned
            if was_busy:
                with suppress(TimeoutError):
                    async with asyncio.timeout(_BUSY_PAUSE_SECONDS):
                        await self._job_ended.wait()
            return None

    def replace(self, ended: Lease, following: Lease | None) -> None:
        """Notes the end of a job, and the message that its commit has leased."""
        self._held.discard(ended)
        if following:
            self._held.add(following)
        self._job_ended.set()

    def abandon(self, claim_id: str) -> None:
        """Lets a later poll release the messages of a claim whose response was lost."""
        # The first claims of an outage are those most likely to have leased something.
        if len(self._abandoned) < _ABANDONED_KEPT:
            self._abandoned.append(claim_id)

    async def give_back(self) -> None:
        """Tries to release all messages that the run may still hold, without counting attempts."""

        async def release(lease: Lease | None) -> None:
            # Only a poll can name abandoned claims, and it may lease a message itself.
            if lease := lease or await self._poll(0):
                await lease.release(RetryLater(0))

        leases = [*self._held, None] if self._abandoned else [*self._held]
        await asyncio.gather(*map(release, leases), return_exceptions=True)

    async def _poll(self, seconds: int) -> Lease | None:
        claim_id, abandoned = uuid.uuid4().hex, self._abandoned[:_ABANDONED_MAX]
        body = {
            "topic_id": self._topic,
            "group_id": self._group,
            "consumer_id": worker_name(),
            "start": "Earliest",
            "limit": 1,
            "timeout_seconds": seconds,
            "lease_seconds": self._lease_seconds,
            "payload_format": "json",
            "column_types": True,
            "claim_id": claim_id,
            "abandoned_claims": abandoned,
        }
        request = Request("POST", "/v1/api/topics/consume", {"json": body}, is_background=True)
        request.timeout, request.retry_for, request.is_poll = _POLL_SECONDS + 3, 0, True
        try:
            delivery = await self._api.transport.json(request)
        except BaseException as error:
            is_in_doubt = not isinstance(error, Error) or error.maybe_applied
            if is_in_doubt:
                self.abandon(claim_id)
            raise
        self.began_at = self.began_at or time.monotonic()
        self._abandoned = [each for each in self._abandoned if each not in abandoned]
        if not delivery["messages"]:
            return None
        lease = Lease(self._api, self._group, self._lease_seconds, delivery)
        self._held.add(lease)
        return lease
