"""Runs the programs of docs/hybrid-search.md."""

import re
from collections.abc import Iterator
from types import SimpleNamespace

import pytest

from duetdb import Client, ConstraintViolation
from harness import PASSWORD, ROOT, URLS

PAGE = (ROOT / "docs/hybrid-search.md").read_text()
[SCHEMA] = re.findall(r"```sql duet\n(.*?)```", PAGE, re.DOTALL)
PROGRAMS = re.findall(r"```python\n(.*?)```", PAGE, re.DOTALL)
MEANINGS = [{"printer", "printers", "copier"}, {"refund", "money"}, {"holiday", "vacation"}]


def embed(texts: list[str]) -> list[list[float]]:
    """Counts the words of each meaning. The other dimensions are the same for all texts."""
    words = [re.findall(r"\w+", text.lower()) for text in texts]
    counts = [[sum(word in meaning for word in text) for meaning in MEANINGS] for text in words]
    return [[*map(float, count), *[0.05] * (384 - len(count))] for count in counts]


@pytest.fixture
def page(root: Client, ns: str) -> SimpleNamespace:
    """The names that the page defines, with its tables in the test's namespace."""
    names = {"__name__": "page", "embed": embed}
    root.sql(SCHEMA.replace("CREATE NAMESPACE library;", "").replace("library.", f"{ns}."))
    exec("\n".join(PROGRAMS).replace("library.", f"{ns}."), names)
    return SimpleNamespace(**names)


@pytest.fixture
def bob(root: Client) -> Iterator[Client]:
    root.sql(f"CREATE USER IF NOT EXISTS bob WITH PASSWORD '{PASSWORD}'")
    with Client(URLS, user="bob", password=PASSWORD) as client:
        yield client


def work(root: Client, page: SimpleNamespace) -> None:
    root.worker("uploads", "splitter", page.store_passages).run_until_idle()


def test_users_find_their_own_documents_by_keywords_and_meaning(
    root: Client, alice: Client, bob: Client, page: SimpleNamespace
) -> None:
    def found(db: Client, question: str) -> list[tuple[str, float]]:
        return [(row["name"], row["score"]) for row in page.search(db, question)]

    page.upload(alice, "copier.txt", b"The copier is on the third floor.")
    errors = page.upload(alice, "errors.txt", b"Printers show E1042 if a refund is printed.")
    page.upload(alice, "holiday.txt", b"Ask for a holiday in the portal.")
    page.upload(bob, "secret.txt", b"My printer shows E1042.")
    assert found(alice, "printer") == []
    work(root, page)

    # The copier is nearest in meaning, but only the second nearest has the keywords.
    assert found(alice, "printer E1042") == [
        ("errors.txt", pytest.approx(1 / 61 + 1 / 62)),
        ("copier.txt", pytest.approx(1 / 61)),
        ("holiday.txt", pytest.approx(1 / 63)),
    ]
    assert found(alice, "vacation")[0] == ("holiday.txt", pytest.approx(1 / 61))
    assert found(bob, "printer E1042") == [("secret.txt", pytest.approx(2 / 61))]

    alice.sql("DELETE FROM documents WHERE id = $1", [errors])
    assert [name for name, _ in found(alice, "printer E1042")] == ["copier.txt", "holiday.txt"]


def test_the_worker_stores_all_passages_of_a_document_or_none(
    root: Client, alice: Client, page: SimpleNamespace, ns: str
) -> None:
    words = [f"word{number}" for number in range(400)]
    page.upload(alice, "long.txt", " ".join(words).encode())
    page.upload(alice, "empty.txt", b"\n")
    page.upload(alice, "picture.png", b"\x89PNG")
    alice.sql("DELETE FROM documents WHERE id = $1", [page.upload(alice, "gone.txt", b"Gone.")])
    with pytest.raises(ConstraintViolation):
        page.upload(alice, "large.txt", b" " * 1_000_001)
    work(root, page)

    passages = [row["body"].split() for row in alice.sql("SELECT body FROM passages ORDER BY n")]
    assert passages == [words[:200], words[160:360], words[320:]]
    assert page.search(alice, "word399", limit=1)[0]["body"].split() == words[320:]
    documents = alice.sql("SELECT file, searchable FROM documents")
    searchable = {row["file"].name: row["searchable"] for row in documents}
    assert searchable == {"long.txt": True, "empty.txt": True, "picture.png": False}
    assert len(root.sql(f"CONSUME FROM {ns}.rejected FROM EARLIEST")) == 1
