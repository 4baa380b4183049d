"""Runs PostgreSQL's regression suite on PostgreSQL and on Duet and compares the answers."""

import argparse
import json
import shutil
import sys
import tempfile
from collections import Counter
from dataclasses import asdict
from pathlib import Path

from pair import Pair
from report import report
from script import Script
from server import Duet, Postgres

# File of the suite that creates the tables for most of the others.
SETUP = "test_setup"
# The files about SQL itself. The others test the server's internals, or features without a
# counterpart in Duet, such as procedural languages and inheritance.
FILES = """
    boolean varchar text int2 int4 int8 float4 float8 numeric uuid enum strings numerology regex
    date time timetz timestamp timestamptz interval horology arrays json jsonb jsonpath
    jsonb_jsonpath expressions case
    select select_distinct select_distinct_on select_having select_implicit select_into subselect
    union join aggregates groupingsets window with limit tsrf functional_deps
    insert insert_conflict update delete merge returning truncate copyselect
    create_table create_table_like create_view constraints foreign_key identity generated sequence
    alter_table drop_if_exists transactions prepare comments errors
""".split()


def main():
    parser = argparse.ArgumentParser(description=__doc__, prog="regress")
    parser.add_argument(
        "suite", type=Path, help="directory src/test/regress in PostgreSQL's source"
    )
    parser.add_argument("files", nargs="*", default=FILES, help="names such as join [default: all]")
    parser.add_argument(
        "--mirror",
        action="store_true",
        help="after an error that only Duet returns, copy the tables from PostgreSQL",
    )
    parser.add_argument("--json", type=Path, help="also write each outcome to this file")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="duet-regress-") as directory:
        run = Run(Path(directory), options)
        try:
            outcomes = {name: run.file(name) for name in [SETUP, *options.files]}
        finally:
            run.postgres.stop()
    del outcomes[SETUP]
    print(report(outcomes))
    if options.json:
        lines = [
            json.dumps({"file": name, **asdict(outcome)})
            for name, found in outcomes.items()
            for outcome in found
        ]
        options.json.write_text("\n".join(lines))


class Run:
    """Runs the files of the suite. All files start with a copy of what SETUP has created."""

    def __init__(self, directory, options):
        # PostgreSQL's server runs as another user, who must be able to open the directory.
        directory.chmod(0o755)
        self.directory = directory
        self.suite = options.suite.absolute()
        self.is_mirrored = options.mirror
        self.postgres = Postgres(directory / "postgres")
        # The differences between both databases after SETUP, see `Pair.causes`.
        self.causes = {}

    def file(self, name):
        """Returns the outcomes of all statements of a file."""
        is_setup = name == SETUP
        database, data = f"regress_{name}", self.directory / name
        template = "template1" if is_setup else f"regress_{SETUP}"
        self.postgres.execute(f"CREATE DATABASE {database} TEMPLATE {template}")
        if not is_setup:
            shutil.copytree(self.directory / SETUP, data)
        duet = Duet(data)
        try:
            sessions = self.postgres.connect(database), duet.connect()
            pair = Pair(*sessions, is_setup or self.is_mirrored, self.causes)
            outcomes = list(self.outcomes(name, pair))
            for session in sessions:
                session.connection.finish()
        finally:
            duet.stop()
        if is_setup:
            self.causes = pair.causes
        else:
            shutil.rmtree(data)
            self.postgres.execute(f"DROP DATABASE {database}")
        print(name, dict(Counter(outcome.kind for outcome in outcomes)), file=sys.stderr)
        return outcomes

    def outcomes(self, name, pair):
        """Runs the statements of a file."""
        text = (self.suite / "sql" / f"{name}.sql").read_text()
        script = Script(text, {"abs_srcdir": str(self.suite)})
        for statement in script:
            yield pair.run(script, statement)
            if statement.command == "gset":
                answer = pair.postgres.run(statement.sql)[-1]
                for (column, _), value in zip(answer.columns, next(iter(answer.rows), ())):
                    script.variables[statement.arguments + column] = value
            texts = pair.postgres.connection.parameter_status(b"standard_conforming_strings")
            script.old_texts = texts == b"off"


main()
