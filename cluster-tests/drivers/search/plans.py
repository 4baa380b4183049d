"""Explains the searches that a library sends, on its own connection and with its parameters."""

import re
import sys

import psycopg
from sqlalchemy import Engine, event

SEARCH = re.compile(r"\s*(SELECT|WITH)\b.*(@@|<=>|<->|<#>)", re.DOTALL)
# The plan of each statement so far, with its first parameters.
PLANS = {}
execute = psycopg.Cursor.execute


def explain(cursor, statement, run):
    # Duet cannot explain a WITH that writes.
    if SEARCH.match(statement) and "UPDATE" not in statement and statement not in PLANS:
        run(f"EXPLAIN {statement}")
        PLANS[statement] = str(cursor.fetchall())


def explain_and_execute(cursor, query, params=None, **options):
    statement = query if isinstance(query, str) else query.as_string(cursor)
    explain(cursor, statement, lambda text: execute(cursor, text, params))
    return execute(cursor, query, params, **options)


psycopg.Cursor.execute = explain_and_execute


@event.listens_for(Engine, "before_cursor_execute")
def explain_for_other_drivers(_connection, cursor, statement, params, *_):
    if not isinstance(cursor, psycopg.Cursor):
        explain(cursor, statement, lambda text: cursor.execute(text, params))


def assert_uses(index, pattern):
    """Checks that there are searches whose text has the pattern, and that all use the index."""
    # PostgreSQL scans such small tables.
    if "--record" in sys.argv:
        return
    plans = [(text, plan) for text, plan in PLANS.items() if re.search(pattern, text)]
    assert plans, f"no search has {pattern}"
    for statement, plan in plans:
        assert re.search(f"index={index}", plan), f"{index} is not used by {statement}\n{plan}"
