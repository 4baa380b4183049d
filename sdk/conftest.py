import re
import uuid

import pytest
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from duetdb import Client
from harness import PASSWORD, ROOT, URLS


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
