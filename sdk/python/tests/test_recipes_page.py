"""Runs the programs of docs/recipes.md."""

import re
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest

from duetdb import Client, PermissionDenied, Reject
from harness import PASSWORD, ROOT, WAIT, running, until

INTRODUCTION, *RECIPES = (ROOT / "docs/recipes.md").read_text().split("\n## ")


@pytest.fixture
def root(ns):
    """A client for `root`, without the tables of the example."""
    with Client(namespace=ns) as client:
        yield client


@pytest.fixture
def bob(root, ns):
    root.sql(f"CREATE USER IF NOT EXISTS bob WITH PASSWORD '{PASSWORD}'")
    with Client(user="bob", password=PASSWORD, namespace=ns) as client:
        yield client


@pytest.fixture
def recipe(root, ns):
    """Runs the blocks of a section with these names, and returns the names that it defines."""

    def run(title, **names):
        [section] = [each for each in RECIPES if each.startswith(title)]
        text = re.sub(r"\bapp\b", ns, INTRODUCTION + section)
        root.sql("".join(re.findall(r"```sql duet\n(.*?)```", text, re.DOTALL)))
        [program] = re.findall(r"```python\n(.*?)```", text, re.DOTALL)
        exec(program, names)
        return SimpleNamespace(**names)

    return run


def column(db, sql):
    return [value for row in db.sql(sql) for value in row.values()]


def vectors(texts):
    """Each text is a number, which fills its vector."""
    return [[float(text)] * 384 for text in texts]


def number(vector):
    return int(float(vector.strip("[").split(",")[0]))


def test_edits_in_a_row_get_one_summary(root, alice, ns, recipe):
    calls = []
    page = recipe("Debouncing", summarize=lambda body: calls.append(body) or body.upper())
    work = root.worker("edits", "summarizer", page.summarize_note).run_until_idle
    for edits in [["a", "ab", "abc"], ["x", "xy"]]:
        calls.clear()
        times = []
        for body in edits:
            page.save(alice, "note", body)
            times += column(
                root, f"SELECT next_at FROM system.schedules WHERE topic_id = '{ns}.edits'"
            )
        work()
        assert (calls, len(times), times) == ([], len(edits), sorted(set(times)))
        # This stands for most of the user's pause.
        alice.sql("UPDATE notes SET edited_at = now() - interval '29.9 seconds'")
        assert until(lambda: work() or calls) == edits[-1:]
        assert column(alice, "SELECT body FROM summaries") == [edits[-1].upper()]


def test_only_the_latest_question_is_answered(root, alice, bob, recipe):
    jobs = {}

    def model(body):
        if body == "running":
            page.ask(alice, "chat", "latest")
            until(lambda: jobs[body].cancelled)
        return body.upper()

    def answer(job):
        jobs[job.row["body"]] = job
        page.answer(job)

    page = recipe("Keeping only the latest", model=model)
    page.ask(bob, "chat", "other user")
    page.ask(alice, "other", "other chat")
    page.ask(alice, "chat", "queued")
    page.ask(alice, "chat", "running")
    root.worker("questions", "agent", answer).run_until_idle()
    assert jobs.keys() == {"other user", "other chat", "running", "latest"}
    answers = "SELECT body FROM messages WHERE author = 'agent' ORDER BY body"
    assert column(alice, answers) == ["LATEST", "OTHER CHAT"]


def test_paid_users_do_not_wait_behind_others(root, alice, bob, recipe):
    page = recipe("A group of their own", model=str.upper)
    root.sql("INSERT INTO subscribers VALUES ('alice')")
    for forged in ["prompts (paid) VALUES (true)", "subscribers VALUES ('bob')"]:
        with pytest.raises(PermissionDenied):
            bob.sql(f"INSERT INTO {forged}")
    for user, body in [(bob, "a"), (bob, "b"), (alice, "c")]:
        page.prompt(user, body)
    answers = "SELECT answer FROM prompts ORDER BY body"
    root.worker("paid", "agent", page.complete).run_until_idle()
    assert (column(alice, answers), column(bob, answers)) == (["C"], [None, None])
    work = root.worker("free", "agent", page.complete).run_until_idle
    until(lambda: work() or column(bob, answers) == ["A", "B"])


def test_a_batch_has_the_texts_of_several_users(root, alice, bob, recipe):
    sizes = []

    def embed(texts):
        sizes.append(len(texts))
        if len(sizes) == 2:
            raise TimeoutError("the model is busy")
        return vectors(texts)

    page = recipe("Embedding in batches", embed=embed)
    texts = {alice: range(70), bob: range(70, 130)}
    for user, own in texts.items():
        user.batch(("INSERT INTO memories (body) VALUES ($1)", [f"{n:03}"]) for n in own)
    until(lambda: page.embed_batch(root) or len(sizes) == 3)
    assert sizes == [100, 30, 30]
    for user, own in texts.items():
        stored = column(user, "SELECT embedding FROM memories ORDER BY body")
        assert list(map(number, stored)) == list(own)


def test_a_document_is_ready_after_all_its_pages(root, alice, recipe):
    def embed(texts):
        if texts == ["bad"]:
            raise Reject("the model refuses this page")
        return vectors(texts)

    page = recipe('"The document is ready"', embed=embed)
    split = root.worker("uploads", "splitter", page.split)
    with ThreadPoolExecutor(1) as thread, alice:
        upload = thread.submit(page.upload, alice, ["7", "8", "9"])
        until(lambda: alice.sql("SELECT id FROM documents"))
        split.run_until_idle()
        assert column(alice, "SELECT state FROM documents") == ["pending"]
        with running(split), running(root.worker("page_tasks", "embedder", page.embed_page)):
            assert upload.result(WAIT) == "ready"
            stored = column(alice, "SELECT embedding FROM pages ORDER BY n")
            assert list(map(number, stored)) == [7, 8, 9]
            assert thread.submit(page.upload, alice, ["1", "bad"]).result(WAIT) == "failed"
            assert thread.submit(page.upload, alice, []).result(WAIT) == "ready"
