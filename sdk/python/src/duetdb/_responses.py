"""Tells the successful responses of nodes from those of a proxy, such as a maintenance page."""

from contextlib import suppress

import httpx

from ._json import loads


def is_of_node(response: httpx.Response) -> bool:
    """Returns true for a stream of events, or a node's body for a statement, a poll or a login."""
    route = response.url.path.rpartition("/")[2]
    if route == "stream":
        return "text/event-stream" in response.headers.get("Content-Type", "")
    if route not in ("sql", "consume", "login", "me"):
        return False
    with suppress(ValueError):
        match route, loads(response.content.decode()):
            case (
                ("sql", {"results": [{"row_count": int()} | {"schema": list()}, *_]})
                | ("consume", {"messages": []} | {"messages": list(), "lease_id": str()})
                | ("login", {"access_token": str()})
                | ("me", {"user": {"id": str()}})
            ):
                return True
    return False
