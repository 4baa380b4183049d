"""Checks the module of `duet types python` with mypy, against the rows that really arrive."""

import os
import runpy
import sys
from subprocess import run

from duetdb import Client, Upload
from harness import ROOT, WAIT

PROGRAM = """
import datetime
from decimal import Decimal
from typing import Literal, assert_type, cast
from uuid import UUID
from duetdb import Client, File, Job
import as_numbers, as_strings

def read(db: Client, job: Job) -> None:
    [row] = cast(list[as_strings.{ns}EveryRow], db.sql("SELECT * FROM every"))
    row = cast(as_strings.{ns}EveryRow, job.row)
    assert_type(row["id"], int)
    assert_type(row["amount"], int)
    assert_type(row["datetime"], datetime.datetime | None)
    assert_type(row["texts"], list[str | None])
    assert_type(row["grid"], list[list[int | None]] | None)
    assert_type(row["picture"], File | None)
    assert_type(row["mood"], Literal["ok", 'it\\'s "so" \\\\ */', "two\\nlines\\u2028 😀"] | None)
"""


def generate(*arguments):
    command = [os.environ["DUET_BIN"], "types", "python", *arguments]
    return run(command, capture_output=True, encoding="utf-8", timeout=WAIT)


def arriving(ns, vectors):
    """Returns the rows of `every` from a query, from live rows and from jobs."""
    with Client(namespace=ns, vectors=vectors) as db:
        rows = [*db.sql("SELECT * FROM every")]
        for live in db.live("every"):
            rows += live
            break
        db.worker("changes", vectors, lambda job: rows.append(job.row)).run_until_idle()
    assert len(rows) == 6
    return rows


def test_generated_types_match_the_rows(ns, tmp_path):
    with Client(namespace=ns) as db:
        db.sql(f"CREATE NAMESPACE {ns}; {(ROOT / 'sdk/behaviours/types.sql').read_text()}")
        insert = "INSERT INTO every (id, file, picture) VALUES (1, FILE('a'), FILE('b'))"
        db.sql(insert, files={"a": Upload(b"a"), "b": Upload(b"b")})
        db.sql("INSERT INTO every (id, big, mood, bigs) VALUES (2, NULL, NULL, NULL)")
        checks = [
            ("as_strings", "Summary", db.sql("SELECT * FROM summary")),
            ("as_strings", "OddNames", db.sql('SELECT * FROM "odd names"')),
        ]
    prefix = ns.capitalize()
    for vectors in ["strings", "numbers"]:
        module = tmp_path / f"as_{vectors}.py"
        module.write_text(generate(ns, "--vectors", vectors).stdout)
        assert f"{prefix}OddNamesRow2" in runpy.run_path(str(module))
        checks.append((module.stem, "Every", arriving(ns, vectors)))
    program = PROGRAM.format(ns=prefix)
    for at, (module, name, rows) in enumerate(checks):
        program += f"rows{at}: list[{module}.{prefix}{name}Row] = {list(rows)!r}\n"
    (tmp_path / "program.py").write_text(program)
    mypy = [sys.executable, "-m", "mypy", "--strict", "--follow-imports=silent"]
    # Without the packages of the environment, mypy does not spend seconds on those of the SDK.
    mypy += ["--no-site-packages", "--cache-dir", os.devnull, *tmp_path.glob("*.py")]
    env = {**os.environ, "MYPYPATH": str(ROOT / "sdk/python/src")}
    checked = run(mypy, env=env, capture_output=True, text=True, timeout=WAIT)
    assert checked.returncode == 0, checked.stdout + checked.stderr

    one = generate(f"{ns}.ODD_NAMES").stdout
    assert f"{prefix}OddNamesRow2 =" in one
    assert one.count("TypedDict(") == 1
    for name in [f"{ns}x", f"{ns}.missing"]:
        refused = generate(ns, name)
        assert (refused.returncode, refused.stdout) == (1, "")
        assert f'"{name}" does not exist' in refused.stderr
