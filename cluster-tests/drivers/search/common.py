"""Documents, embeddings that need no model, and the comparison with PostgreSQL's results.

`expected` has the results of PostgreSQL 18.6 with pgvector 0.8.1. To write them again, install
requirements.txt, name an empty database in PGHOST, PGPORT, PGUSER, PGPASSWORD and PGDATABASE, and
run each program with `--record`.
"""

import hashlib
import itertools
import json
import math
import os
import re
import sys
import tempfile
from pathlib import Path
from urllib.parse import quote

# The libraries read these variables when they are imported, so programs import this module first.
HOME = tempfile.TemporaryDirectory()
os.environ.update(
    AGNO_TELEMETRY="false",
    HAYSTACK_TELEMETRY_ENABLED="False",
    MEM0_TELEMETRY="False",
    MEM0_DIR=HOME.name,
)
# asyncpg would combine the list of ports in the environment with the one host of a URL.
HOSTS, PORTS = (os.environ.pop(name).split(",") for name in ("PGHOST", "PGPORT"))

DIMENSIONS = 8
TEXTS = {
    "printer": "The printer on floor 3 is printing blank pages. Printers need new toner.",
    "toner": "Order toner for the printer before Friday; the old toner's nearly empty.",
    "jam": "A paper jam stopped the printer, and the printed pages were torn.",
    "refund": "Customers who are refunded within 14 days don't pay the 2.5 percent fee.",
    "policy": "Our refund policy: refunds are paid to the customer's original card.",
    "invoice": "Invoice 4711 was paid twice, so the customer asked for a refund of 99.90 euros.",
    "running": "Ann runs every morning. She ran 10 km on Sunday, and is running a marathon in May.",
    "shoes": "Well-made running shoes last for 800 km, but long-distance runners buy two pairs.",
    "coffee": "Bob drinks coffee at the Café Zürich, and never tea.",
    "tea": "Green tea, black tea and herbal tea: Ann likes tea much more than coffee!",
    "upgrade": "Upgrade to version 2.1.0 if the connection pool reports error E1042.",
    "pool": "Connections are pooled. The pool closes an idle connection after 300 seconds.",
    "vacation": "Employees have 25 days of paid vacation, and request them in the HR portal.",
    "nothing": "To be or not to be",
}
METADATA = {
    name: {"team": ["office", "sales"][number % 2], "year": 2020 + number % 5}
    for number, name in enumerate(TEXTS)
}
QUERIES = [
    "printer",
    "printing pages",
    "toner printer",
    "Refunds for customers?",
    "the customer's refund",
    "run",
    "long-distance running",
    "TEA coffee",
    "café",
    "4711",
    "2.5 percent",
    "version 2.1.0 E1042",
    "connection pool",
    "paid",
    "to be",
    "submarine",
]


def url(node, scheme="postgresql"):
    """Returns the URL of a node. With one server, all numbers name that one."""
    login = f"{os.environ['PGUSER']}:{quote(os.environ['PGPASSWORD'])}"
    node %= len(HOSTS)
    return f"{scheme}://{login}@{HOSTS[node]}:{PORTS[node]}/{os.environ['PGDATABASE']}"


def embed(text):
    """Adds up a fixed vector for each word, so that texts with the same words are close."""
    digests = [hashlib.sha256(word.encode()).digest() for word in re.findall(r"\w+", text.lower())]
    return [sum(digest[at] - 100 for digest in digests) / 256 for at in range(DIMENSIONS)]


def with_sorted_ties(hits):
    """Sorts neighbours that have the same score by name, because their order is undefined."""
    runs = itertools.groupby(hits, key=lambda hit: hit[1])
    return [hit for _, run in runs for hit in sorted(run)]


def agree(hits, expected):
    # The last digits of a distance depend on the order in which the processor adds.
    return len(hits) == len(expected) and all(
        name == expected_name and math.isclose(score, expected_score, abs_tol=1e-6)
        for (name, score), (expected_name, expected_score) in zip(hits, expected, strict=True)
    )


def compare(library, searches):
    """Checks the names and scores that each search has returned, or records them."""
    path = Path(__file__).with_name("expected") / f"{library}.jsonl"
    found = {search: with_sorted_ties(hits) for search, hits in searches.items()}
    if sys.argv[1:] == ["--record"]:
        lines = [json.dumps(search, ensure_ascii=False) + "\n" for search in found.items()]
        path.write_text("".join(lines), encoding="utf-8")
    expected = dict(map(json.loads, path.read_text(encoding="utf-8").splitlines()))
    assert found.keys() == expected.keys()
    differences = [
        f"{search}\n  found      {hits}\n  PostgreSQL {expected[search]}"
        for search, hits in found.items()
        if not agree(hits, expected[search])
    ]
    assert not differences, "\n".join(differences)
