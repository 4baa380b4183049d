"""The routes for SQL and files, which clients, workers and streams share."""

import mimetypes
import time
import uuid
from collections.abc import Iterable, Mapping
from contextlib import ExitStack
from json import dumps
from os import PathLike
from pathlib import Path
from typing import Any
from urllib.parse import quote

from ._errors import NotFound, PermissionDenied
from ._sql import Statement, qualified
from ._transport import Request, Transport
from ._values import Decoder, File, Upload, decoder

_SQL = "/v1/api/sql"
# For this long, a worker does not notice that a column has another type.
_COLUMNS_KEPT_SECONDS = 10


def new_key() -> dict[str, str]:
    """Returns the header with which a write takes effect once, however often it is sent."""
    return {"Idempotency-Key": str(uuid.uuid4())}


class Api:
    """A transport with a default namespace."""

    def __init__(self, transport: Transport, namespace: str | None) -> None:
        self.transport = transport
        self._namespace = namespace
        self._columns: dict[str, tuple[float, dict[str, Decoder]]] = {}

    def name(self, name: str) -> str:
        """Returns the name of a table or topic with its namespace."""
        return name if "." in name else f"{self._namespace or 'public'}.{name}"

    async def sql(
        self, body: Statement, headers: dict[str, str], **options: Any
    ) -> list[dict[str, Any]]:
        """Runs `sql` or `statements`. `options` are fields of `Request`."""
        return list((await self.response(body, headers, **options))["results"])

    async def response(
        self, body: Statement, headers: dict[str, str], **options: Any
    ) -> dict[str, Any]:
        """Same as `sql`, but returns the whole response."""
        if self._namespace:
            body = {**body, "namespace_id": self._namespace}
        request = Request("POST", _SQL, {"json": body}, headers, **options)
        return dict(await self.transport.json(request))

    async def upload(
        self, statement: Statement, files: Mapping[str, Upload], headers: dict[str, str]
    ) -> list[dict[str, Any]]:
        """Runs a statement with files."""
        form = {"sql": statement["sql"]}
        if "params" in statement:
            form["params"] = dumps(statement["params"])
        if self._namespace:
            form["namespace_id"] = self._namespace
        with ExitStack() as opened:
            parts = {f"file:{name}": _part(name, file, opened) for name, file in files.items()}
            request = Request("POST", _SQL, {"data": form, "files": parts}, headers)
            return list((await self.transport.json(request))["results"])

    async def download(self, table: str, file: File, user: str | None) -> bytes:
        parts = [*self.name(table).split(".", 1), file.sub, file.id]
        path = "/v1/files/" + "/".join(quote(part, safe="") for part in parts)
        query = {"params": {"user_id": user}} if user else {}
        return (await self.transport.send(Request("GET", path, query))).content

    async def columns(self, table: str, *, in_payload: bool = False) -> dict[str, Decoder]:
        """Returns the decoder of each column of a table."""
        results = await self.sql({"sql": f"SELECT * FROM {qualified(table)} LIMIT 0"}, {})
        schema = results[0]["schema"]
        return {column["name"]: decoder(column, in_payload=in_payload) for column in schema}

    async def payload_columns(self, table: str, names: Iterable[str]) -> dict[str, Decoder]:
        """Returns the decoders for a message with these columns, or none if the table is hidden."""
        until, known = self._columns.get(table, (0.0, {}))
        if time.monotonic() >= until or not known.keys() >= set(names):
            try:
                known = await self.columns(table, in_payload=True)
            except (NotFound, PermissionDenied):
                return {}
            self._columns[table] = (time.monotonic() + _COLUMNS_KEPT_SECONDS, known)
        return known


def _part(part: str, file: Upload, opened: ExitStack) -> tuple[str, Any, str]:
    if not isinstance(file, Upload):
        raise TypeError(f"the file {part!r} must be an Upload, not {type(file).__name__}")
    source = Path(file.content) if isinstance(file.content, str | PathLike) else file.content
    name = file.name or (source.name if isinstance(source, Path) else part)
    mime = file.mime or mimetypes.guess_type(name)[0] or "application/octet-stream"
    # httpx reads an open file from its start in each attempt.
    content = opened.enter_context(source.open("rb")) if isinstance(source, Path) else source
    return name, content, mime
