import os
import re
import uuid
from random import Random

import pytest
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from duetdb import Client
from harness import PASSWORD, ROOT, URLS

# The parameter by which the names of two twins differ.
CLIENT = re.compile(r"(?<=[\[-])(threads|asyncio)(?=[\]-])")


def pytest_collection_modifyitems(config, items):
    """Keeps one of the two tests for threads and asyncio, unless this is the full tier.

    DUET_TEST_SEED selects other ones.
    """
    if "DUET_TEST_FULL" in os.environ:
        return
    seed = os.environ.get("DUET_TEST_SEED", "0")
    twins = {}
    for item in items:
        twins.setdefault(CLIENT.sub("", item.nodeid), []).append(item)
    pairs = {case: pair for case, pair in twins.items() if len(pair) == 2}
    left_out = [Random(f"{seed} {case}").choice(pair) for case, pair in pairs.items()]
    items[:] = [item for item in items if item not in left_out]
    config.hook.pytest_deselected(items=left_out)


@pytest.fixture
def ns():
    return f"t{uuid.uuid4().hex[:8]}"


@pytest.fixture
def root(ns):
    """A client for `root` in a new namespace with the tables of the example."""
    with Client(namespace=ns) as client:
        schema = (ROOT / "examples/chat/schema.sql").read_text()
        client.sql(re.sub(r"\bchat\b", ns, schema))
        client.sql(f"ALTER CONSUMER GROUP 'agent' ON {ns}.questions WITH (backoff_ms = 1)")
        # The tests' users also write rows with the author `agent`, which start no job.
        client.sql("ALTER TABLE messages DISABLE ROW LEVEL SECURITY")
        yield client


@pytest.fixture
def provider(monkeypatch):
    """The global tracer provider, for one test. `set_tracer_provider` could not be undone."""
    provider = TracerProvider(shutdown_on_exit=False)
    monkeypatch.setattr(trace, "_TRACER_PROVIDER", provider)
    return provider


@pytest.fixture
def spans(provider):
    """Returns the finished spans of a name, in the order of their ends."""
    exporter = InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    return lambda name: [span for span in exporter.get_finished_spans() if span.name == name]


@pytest.fixture
def alice(root, ns):
    root.sql(f"CREATE USER IF NOT EXISTS alice WITH PASSWORD '{PASSWORD}'")
    with Client(URLS, user="alice", password=PASSWORD, namespace=ns) as client:
        yield client
