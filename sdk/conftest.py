import re
import uuid

import pytest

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
def alice(root, ns):
    root.sql(f"CREATE USER IF NOT EXISTS alice WITH PASSWORD '{PASSWORD}'")
    with Client(URLS, user="alice", password=PASSWORD, namespace=ns) as client:
        yield client
