"""Runs asyncpg's own tests, from its source package. Only those in `expected_failures.txt` fail.

With arguments, it runs only the tests whose names contain one of them, and prints their errors.
"""

import asyncio
import os
import re
import socket
import subprocess
import sys
import tarfile
import tempfile
import traceback
import unittest
from pathlib import Path

import asyncpg
from asyncpg import _testbase

# The tests take one address.
for variable in ("PGHOST", "PGPORT"):
    os.environ[variable] = os.environ[variable].split(",")[0]
# Some tests would wait for ever for a message that does not come. This is in seconds.
_testbase.TestCaseMeta.TEST_TIMEOUT = 30
# `test_standard_codecs` ends at the first type that Duet lacks, so it would skip the later ones.
LACKING_TYPES = [
    "txid_snapshot", "pg_snapshot", "xid8", "varbit", "tid",
    "path", "point", "box", "line", "lseg", "polygon", "circle",
]  # fmt: skip
# It also ends where a cast has the right values, but a type with another name: `text` or `int8[]`.
RENAMED_TYPES = ['"char"', "jsonpath", "oid[]"]


def download(directory):
    """Returns the directory with the tests of the installed version."""
    package = f"asyncpg=={asyncpg.__version__}"
    pip = [sys.executable, "-m", "pip", "download", "--quiet", "--no-deps"]
    subprocess.run([*pip, "--no-binary", "asyncpg", "--dest", directory, package], check=True)
    with tarfile.open(next(directory.glob("*.tar.gz"))) as source:
        source.extractall(directory, filter="data")
    return next(directory.glob("*/tests"))


def of_server(tests):
    """Yields the tests that use our server. Others need none, or start their own PostgreSQL."""
    for test in tests:
        if isinstance(test, unittest.TestSuite):
            yield from of_server(test)
        elif isinstance(test, unittest.loader._FailedTest):
            raise SystemExit(f"cannot load {test.id()}")
        elif isinstance(test, _testbase.HotStandbyTestCase):
            continue
        elif isinstance(test, _testbase.ClusterTestCase):
            yield test


async def execute(statements):
    connection = await asyncpg.connect()
    await connection.execute(statements)
    await connection.close()


class Result(unittest.TestResult):
    """Collects the error of each test, and of each of its subtests."""

    def __init__(self):
        super().__init__()
        self.found = []

    def startTest(self, test):
        # A test that fails can leave its tables behind.
        asyncio.run(execute("DROP SCHEMA public CASCADE; CREATE SCHEMA public"))
        super().startTest(test)

    def addError(self, test, error):
        # An error before all tests of a class has the name of the class.
        name = re.match(r"(?:setUpClass \()?\S*\.(\w+)", test.id())[1]
        text = " ".join(f"{error[0].__name__}: {error[1]}".split())
        self.found.append((name, text))
        if sys.argv[1:]:
            print(test.id()[:200], *traceback.format_exception(*error), file=sys.stderr)

    addFailure = addError

    def addSubTest(self, test, subtest, error):
        if error:
            self.addError(subtest, error)


def expected_failures():
    """Returns the names of tests, each with a pattern for its error."""
    lines = (Path(__file__).parent / "expected_failures.txt").read_text().splitlines()
    return [tuple(line.split(" ", 1)) for line in lines if line and not line.startswith("#")]


def limit_send_buffer(test):
    """Makes the connection of a test wait for the server after about 128 KiB."""
    set_up = test.setUp

    def set_up_with_limit():
        set_up()
        of_test = test.con._transport.get_extra_info("socket")
        of_test.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 64 * 1024)

    test.setUp = set_up_with_limit


def chosen(directory, skipped):
    """Returns the tests to run."""
    tests = list(of_server(unittest.defaultTestLoader.discover(directory)))
    samples = sys.modules["test_codecs"].type_samples
    samples[:] = [of for of in samples if of[0] not in LACKING_TYPES + RENAMED_TYPES]
    # A busy machine needs longer to cancel a statement, but far less than its sleep of 10 s.
    sys.modules["test_timeout"].MAX_RUNTIME = 5
    # This test expects an error before it has sent 4 MiB, which the kernel could take at once.
    [early] = [test for test in tests if test.id().endswith("server_failure_during_writes")]
    limit_send_buffer(early)
    # This class leaves so many sleeping statements behind that later ones would wait for a thread.
    tests.sort(key=lambda test: type(test).__name__ == "TestCloseTimeoutPendingCancel")
    named = [test for test in tests if any(part in test.id() for part in sys.argv[1:] or [""])]
    return [test for test in named if test.id().rpartition(".")[2] not in skipped]


def main():
    asyncio.run(execute("ALTER SYSTEM SET default_transaction_isolation = 'read committed'"))
    skipped = {name for name, error in expected_failures() if error == "skip"}
    expected = [entry for entry in expected_failures() if entry[0] not in skipped]
    result = Result()
    with tempfile.TemporaryDirectory() as directory:
        unittest.TestSuite(chosen(download(Path(directory)), skipped)).run(result)

    def matches(failure, entry):
        return failure[0] == entry[0] and re.search(entry[1], failure[1])

    new = [one for one in result.found if not any(matches(one, entry) for entry in expected)]
    gone = [entry for entry in expected if not any(matches(one, entry) for one in result.found)]
    for name, error in dict.fromkeys(new):
        print("fails:", name, error[:300])
    for name, error in [] if sys.argv[1:] else gone:
        print("no longer fails:", name, error)
    ran, failed = result.testsRun - len(result.skipped), len({name for name, _ in result.found})
    print(f"{ran - failed} of {ran} tests pass")
    assert ran > 0
    assert not new
    assert not gone or sys.argv[1:]


main()
