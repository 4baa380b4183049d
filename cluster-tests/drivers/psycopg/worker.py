"""Tests a worker on a default connection of psycopg, which begins a transaction by itself."""

import psycopg
from psycopg.rows import namedtuple_row
from psycopg.types.json import Json

SETUP = """
CREATE NAMESPACE jobs;
CREATE USER TABLE jobs.answers (id TEXT PRIMARY KEY DEFAULT ULID(), answer TEXT NOT NULL);
CREATE TOPIC jobs.work;
CREATE TOPIC jobs.dead;
CREATE CONSUMER GROUP 'g' ON jobs.work
    WITH (dead_letter = 'jobs.dead', max_deliveries = 2, backoff_ms = 10, ordered_by_key = true)
"""
CONSUME = """CONSUME FROM jobs.work GROUP 'g' LIMIT 1
             WITH (timeout_seconds = %s, lease_seconds = %s, payload_format = 'json')"""
ANSWER = "it's 100% $1; --"


def work(conn):
    """Handles one message, and returns its text and its number of deliveries."""
    message = conn.execute(CONSUME, [5, 30]).fetchone()
    conn.execute("EXTEND jobs.work GROUP 'g' LEASE %s", [message.lease_id])
    conn.execute(
        "EXECUTE AS USER %s (INSERT INTO jobs.answers (answer) VALUES (%s))",
        [message.user_id, ANSWER],
    )
    if message.payload["text"] == "poison":
        conn.rollback()
        conn.execute(
            "NACK jobs.work GROUP 'g' LEASE %s WITH (error = %s, reject = %s)",
            [message.lease_id, "model failed", False],
        )
    else:
        conn.execute("ACK jobs.work GROUP 'g' LEASE %s", [message.lease_id])
    conn.commit()
    return message.payload["text"], message.deliveries


with psycopg.connect(row_factory=namedtuple_row) as conn:
    conn.execute(SETUP)
    conn.commit()
    for text in ["poison"] + ["hello"] * 6:
        published = conn.execute(
            "EXECUTE AS USER %s (PUBLISH INTO jobs.work (key, payload) VALUES (%s, %s))",
            ["ann", "chat", Json({"text": text})],
        )
        assert published.statusmessage == "PUBLISH 1", published.statusmessage
    conn.commit()

    # psycopg prepares a statement after its fifth use.
    handled = [work(conn) for _ in range(8)]
    assert handled == [("poison", 1), ("poison", 2)] + [("hello", 1)] * 6, handled
    answers = conn.execute("EXECUTE AS USER 'ann' (SELECT answer FROM jobs.answers)").fetchall()
    assert [row.answer for row in answers] == [ANSWER] * 6, answers
    conn.commit()
    letter = conn.execute(
        "CONSUME FROM jobs.dead FROM EARLIEST WITH (timeout_seconds = 5, payload_format = 'json')"
    ).fetchone()
    assert (letter.key, letter.dead_letter["error"]) == ("chat", "model failed"), letter
