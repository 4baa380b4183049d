"""The routes for SQL and files, which clients, workers and streams share."""

import asyncio
import secrets
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlencode
from weakref import WeakValueDictionary

from ._credentials import Bearer
from ._json import dumps
from ._request import Request
from ._sql import Result, Statement, qualified, statement
from ._transport import Transport
from ._values import Decoder, File, Upload, Vectors, decoder, labelled

_SQL = "/v1/api/sql"


def new_key() -> dict[str, str]:
    """Returns the header with which a write takes effect once, however often it is sent."""
    return {"Idempotency-Key": secrets.token_hex(16)}


class _Lookup:
    """The queries for the columns of one table, of which one at a time is in flight."""

    def __init__(self) -> None:
        #: The number of the latest query that has begun, and of the one that has given `columns`.
        self.begun = self.answered = 0
        self.columns: dict[str, Decoder] = {}
        self.in_flight: asyncio.Event | None = None


class Api:
    """A transport with a default namespace."""

    def __init__(self, transport: Transport, namespace: str | None, vectors: Vectors) -> None:
        self.transport = transport
        self.vectors = vectors
        self._namespace = namespace
        self._lookups = WeakValueDictionary[tuple[str, Bearer | None, object], _Lookup]()

    def name(self, name: str) -> str:
        """Returns the name of a table or topic with its namespace."""
        return name if "." in name else f"{self._namespace or 'public'}.{name}"

    def request(
        self,
        body: Statement | list[Statement],
        headers: dict[str, str],
        fields: Mapping[str, object] | None = None,
        **options: Any,
    ) -> Request:
        """Returns the request for `sql` or `statements`. `options` are fields of `Request`."""
        if isinstance(body, Statement):
            members = [body.members()]
        else:
            members = [b'"statements":[{%b}]' % b"},{".join(each.members() for each in body)]
        if fields:
            members.append(dumps(fields)[1:-1].encode())
        if self._namespace:
            members.append(b'"namespace_id": ' + dumps(self._namespace).encode())
        return Request("POST", _SQL, {"content": b"{%b}" % b",".join(members)}, headers, **options)

    @contextmanager
    def form(
        self, body: Statement, files: Mapping[str, Upload], headers: dict[str, str], **options: Any
    ) -> Iterator[Request]:
        """Yields the request for a statement with files, and keeps these open."""
        form: dict[str, str | bytes] = {"sql": body.sql}
        if body.params:
            form["params"] = body.params
        if body.json_params:
            form["json_params"] = body.json_params
        if any(body.types):
            form["param_types"] = dumps(body.types)
        if self._namespace:
            form["namespace_id"] = self._namespace
        with ExitStack() as opened:
            parts = {f"file:{name}": _part(name, file, opened) for name, file in files.items()}
            yield Request("POST", _SQL, {"data": form, "files": parts}, headers, **options)

    async def result(self, request: Request) -> Result:
        """Returns the result of the last statement of a request."""
        return Result((await self.transport.json(request))["results"][-1], self.vectors)

    async def download(self, table: str, file: File, user: str | None, **options: Any) -> bytes:
        path = self._file_path(table, file)
        query = {"params": {"user_id": user}} if user else {}
        return (await self.transport.send(Request("GET", path, query, **options))).content

    async def file_url(self, table: str, file: File, user: str | None) -> str:
        namespace, name = self.name(table).split(".", 1)
        query = {"user_id": user} if user else {}
        body = {"namespace": namespace, "table": name, "sub": file.sub, "id": file.id, **query}
        request = Request("POST", "/v1/api/auth/file-ticket", {"json": body})
        query["ticket"] = (await self.transport.json(request))["ticket"]
        return f"{self.transport.url}{self._file_path(table, file)}?{urlencode(query)}"

    def _file_path(self, table: str, file: File) -> str:
        parts = [*self.name(table).split(".", 1), file.sub, file.id]
        return "/v1/files/" + "/".join(quote(part, safe="") for part in parts)

    async def stream_columns(self, table: str, bearer: Bearer | None) -> dict[str, Decoder]:
        """Returns the decoders for a stream. Streams that open together share a query."""
        lookup = self._lookups.setdefault((table, bearer, asyncio.get_running_loop()), _Lookup())
        # A query that has begun already may have missed a change of the table.
        outdated = lookup.begun
        while lookup.answered <= outdated:
            if lookup.in_flight:
                await lookup.in_flight.wait()
                continue
            lookup.begun += 1
            lookup.in_flight = asyncio.Event()
            try:
                lookup.columns = await self._read_columns(table, bearer)
                lookup.answered = lookup.begun
            finally:
                lookup.in_flight.set()
                lookup.in_flight = None
        return lookup.columns

    async def _read_columns(self, table: str, bearer: Bearer | None) -> dict[str, Decoder]:
        query = statement(f"SELECT * FROM {qualified(table)} LIMIT 0")
        request = self.request(query, {}, is_background=True, is_poll=True, bearer=bearer)
        schema = (await self.transport.json(request))["results"][0]["schema"]
        return self.decoders(schema, in_payload=False)

    def decoders(self, schema: list[dict[str, Any]], *, in_payload: bool) -> dict[str, Decoder]:
        return {each["name"]: decoder(each, self.vectors, in_payload=in_payload) for each in schema}


def _part(part: str, file: Upload, opened: ExitStack) -> tuple[str | None, Any, str | None]:
    file = labelled(part, file)
    source = file.content
    # httpx reads an open file from its start in each attempt.
    content = opened.enter_context(source.open("rb")) if isinstance(source, Path) else source
    return file.name, content, file.mime
