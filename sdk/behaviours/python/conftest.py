import asyncio
from functools import partial

import pytest
from helpers import Awaited, work_async
from provider import started_provider

from duetdb import Client
from harness import group, until


@pytest.fixture(scope="session")
def llm():
    """The local provider of a model."""
    with started_provider() as provider:
        yield provider


@pytest.fixture
def run(ns):
    """Runs a handler with AsyncClient until the worker is idle."""
    return partial(work_async, ns)


@pytest.fixture(params=["threads", "asyncio"])
def work(request, root, ns):
    """Runs an async handler in a worker of either client, until that is idle."""

    def in_threads(handler, **options):
        def blocking(job):
            return asyncio.run(handler(Awaited(job)))

        with Client(namespace=ns) as db:
            db.worker("questions", "agent", blocking, **options).run_until_idle()

    return in_threads if request.param == "threads" else partial(work_async, ns)


@pytest.fixture
def finish(work, root, ns):
    """Same as `work`, but also waits for delayed messages."""
    return lambda handler: until(lambda: work(handler) or group(root, ns)["lag"] == 0)
