"""A request, with the state that it keeps between its attempts."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Any, Literal

import httpx

from ._credentials import Bearer
from ._tracing import active_traceparent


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
    #: If set, it reads the body of any response while that arrives.
    read: Callable[[httpx.Response], Awaitable[None]] | None = None
    #: True for the commit of a job until its first attempt, which can travel with others.
    may_share: bool = False
    needs_token: bool = True
    #: True for workers and streams, to which a failure of the token function is an outage.
    is_background: bool = False
    #: True for polls and subscriptions, to which a response that no node has sent is an outage.
    is_poll: bool = False
    #: True for the tokens of answers, which must not wait behind other requests.
    is_urgent: bool = False
    #: The token that it was last sent with. If it begins with one, it keeps that token's user.
    bearer: Bearer | None = None
    #: Becomes true when an attempt fails that may have taken effect.
    is_in_doubt: bool = False
    #: The W3C header of the span that it is sent for.
    traceparent: str | None = field(default_factory=active_traceparent)
