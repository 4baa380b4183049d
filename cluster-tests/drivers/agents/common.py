"""Addresses of the nodes, and embeddings that need no model."""

import os
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

from langchain_core.embeddings import Embeddings

WORDS = ["cat", "dog", "tea", "rain"]
# asyncpg would combine the list of ports in the environment with the one host of a URL.
HOSTS, PORTS = (os.environ.pop(name).split(",") for name in ("PGHOST", "PGPORT"))


def urls(scheme="postgresql"):
    """Returns a URL for each node."""
    login = f"{os.environ['PGUSER']}:{quote(os.environ['PGPASSWORD'])}"
    nodes = zip(HOSTS, PORTS, strict=True)
    return [f"{scheme}://{login}@{host}:{port}/duet" for host, port in nodes]


def together(work, items):
    """Calls `work` with each position and item at the same time, and returns the results."""
    with ThreadPoolExecutor(len(items)) as pool:
        return list(pool.map(work, range(len(items)), items))


class WordCounts(Embeddings):
    """Has a dimension for each of `WORDS`."""

    def embed_query(self, text):
        return [text.count(word) + 0.01 for word in WORDS]

    def embed_documents(self, texts):
        return [self.embed_query(text) for text in texts]
