"""Starts a node for each test, and applies the project's migrations to it."""

import json
import os
import shutil
import sysconfig
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import AsyncExitStack
from pathlib import Path
from subprocess import PIPE, Popen, check_call
from threading import Thread

import pytest

from duetdb import AsyncClient

INSTALLED = shutil.which("duet", path=sysconfig.get_path("scripts"))
DUET = os.environ.get("DUET_BIN") or INSTALLED or "duet"
SERVE = ["serve", "--http=127.0.0.1:0", "--rpc=127.0.0.1:0", "--pg=off"]
PASSWORD = "only for tests"


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


@pytest.fixture
def duet_url(tmp_path: Path) -> Iterator[str]:
    # The commands get no other DUET_ variables, which may describe a real cluster.
    path = {"PATH": os.environ["PATH"]}
    env = path | {"DUET_ROOT_PASSWORD": PASSWORD}
    with Popen([DUET, *SERVE, "--data-dir", tmp_path / "duet"], env=env, stderr=PIPE) as node:
        try:
            assert node.stderr
            while b"ready to serve requests" not in (line := node.stderr.readline()):
                assert line, "duet serve has ended; its log is below"
                print(line.decode(), end="")
            Thread(target=node.stderr.read).start()  # A full pipe would block the node.
            url = json.loads(line)["http"]
            login = {"DUET_URL": url, "DUET_USER": "root", "DUET_PASSWORD": PASSWORD}
            check_call([DUET, "migrate"], env=path | login, cwd=Path(__file__).parent.parent)
            yield url
        finally:
            node.kill()


@pytest.fixture
async def account(duet_url: str) -> AsyncIterator[Callable[[str, str], Awaitable[AsyncClient]]]:
    """A function that creates an account with a name and a role, and logs in."""
    async with AsyncExitStack() as clients:

        async def log_in(user: str) -> AsyncClient:
            client = AsyncClient(duet_url, user=user, password=PASSWORD)
            return await clients.enter_async_context(client)

        async def create(user: str, role: str) -> AsyncClient:
            await root.sql(f"CREATE USER $1 PASSWORD $2 ROLE {role}", [user, PASSWORD])
            return await log_in(user)

        root = await log_in("root")
        yield create
