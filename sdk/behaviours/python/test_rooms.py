import re

import pytest

from harness import ASK, ROOT

POST = "INSERT INTO posts (room, id, author, body) VALUES ($1, $2, $3, $4)"
READ = "SELECT room FROM posts ORDER BY room"


@pytest.fixture(autouse=True)
def rooms(root, alice, ns):
    """Adds the rooms of the example, a question of alice in `a`, and a post that she cannot see."""
    root.sql(re.sub(r"\bchat\b", ns, (ROOT / "examples/chat/rooms.sql").read_text()))
    root.sql("INSERT INTO rooms VALUES ('a', 'bob'), ('b', 'bob')")
    root.sql("INSERT INTO members VALUES ('alice', 'a'), ('bob', 'b')")
    root.sql(POST, ["b", "p", "bob", "secret"])
    alice.sql(POST, ["a", "q", "alice", "@agent"])


def results(root, topic, handler):
    """Returns what a handler has returned for the new messages, or raises its first error."""
    found, errors = [], []

    def collect(job):
        try:
            found.append(handler(job))
        except BaseException as error:
            errors.append(error)

    root.worker(topic, "agent", collect).run_until_idle()
    if errors:
        raise errors[0]
    return found


def test_a_message_of_a_shared_row_names_its_writer(root, alice):
    def users(job):
        return job.user, job.writer

    alice.sql(ASK, ["private"])
    assert results(root, "mentions", users) == [(None, "alice")]
    assert results(root, "questions", users) == [("alice", None)]


def test_a_job_queries_as_a_named_user(root):
    def read(job):
        users = [job.writer, False, True]
        return ["".join(row["room"] for row in job.query(READ, as_user=user)) for user in users]

    assert results(root, "mentions", read) == [["a", "ab", "ab"]]


def test_tokens_can_go_to_a_shared_table(root, alice):
    def in_room(job):
        with pytest.raises(TypeError, match="columns"):
            job.stream([], "post_tokens", columns=["room"])
        job.stream(["writer"], "tokens", as_user=job.writer)
        job.stream(["worker"], "tokens")
        return job.stream(["room"], "post_tokens", columns={"room": job.row["room"]})

    def in_private(job):
        return job.stream(
            ["copy"], "post_tokens", question="r", columns={"room": "a"}, as_user=False
        )

    alice.sql(ASK, ["private"])
    assert results(root, "mentions", in_room) == ["room"]
    assert results(root, "questions", in_private) == ["copy"]
    rows = alice.sql("SELECT room, question, text FROM post_tokens ORDER BY question")
    assert [tuple(row.values()) for row in rows] == [("a", "q", "room"), ("a", "r", "copy")]
    assert alice.sql("SELECT text FROM tokens") == [{"text": "writer"}]
    assert root.sql("SELECT text FROM tokens") == [{"text": "worker"}]
