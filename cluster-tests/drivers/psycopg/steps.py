"""Runs the worker on psycopg of docs/agents.md as it stands."""

import re
from pathlib import Path

import psycopg
from psycopg.rows import namedtuple_row

PAGE = (Path(__file__).parents[3] / "docs/agents.md").read_text()
SCHEMA = re.findall(r"```sql duet\n(.*?)```", PAGE, re.DOTALL)[0]
WORKER = re.findall(r"```python\n(.*?)```", PAGE, re.DOTALL)[-1]
ASK = "INSERT INTO desk.messages (chat_id, author, body) VALUES (%s, 'user', %s)"
SIGNAL = "SIGNAL desk.questions KEY %s NAME 'approval' VALUE %s"
# psycopg prepares a statement after its fifth use.
CITIES = ["Bern", "Graz", "Lyon", "Oslo", "Riga", "Rome", "York"]
APPROVED = CITIES[::2]
questions: list[str] = []


def find_a_trip(question: str) -> str:
    questions.append(question)
    return f"a train to {question}"


def as_ann(sql: str, *params: str) -> list[object]:
    """Returns the first column of the result, if there is one."""
    cursor = conn.execute(f"EXECUTE AS USER 'ann' ({sql})", params)
    return [row[0] for row in cursor] if cursor.description else []


page = {"__name__": "page", "find_a_trip": find_a_trip}
exec(WORKER, page)
with psycopg.connect(autocommit=True, row_factory=namedtuple_row) as conn:
    conn.execute(SCHEMA)
    for city in CITIES:
        as_ann(ASK, city, city)
        page["work"](conn)
    for city in CITIES:
        assert as_ann(SIGNAL, city, "true" if city in APPROVED else "false") == [1]
        page["work"](conn)
        said = as_ann("SELECT body FROM desk.messages WHERE chat_id = %s", city)
        outcome = "Booked." if city in APPROVED else "Nothing was booked."
        assert sorted(said) == sorted([city, f"Shall I book a train to {city}?", outcome]), said
        assert as_ann(SIGNAL, city, "true") == [0]
    trips = as_ann("SELECT trip FROM desk.bookings ORDER BY trip")
    assert trips == [f"a train to {city}" for city in APPROVED], trips
    assert questions == CITIES, questions
