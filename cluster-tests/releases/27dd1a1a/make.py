"""Writes `programs`, `outdated`, the projects and the manual with the server and SDKs of 27dd1a1a.

    python3 make.py PATH_OF_DUET COMMAND...

Each command runs the function `begin` of one of the programs. `outdated` has what later releases
refuse to create, so write.txt cannot have it.
"""

import os
import socket
import subprocess
import sys
import tempfile
import time
from contextlib import contextmanager
from pathlib import Path

from duetdb import Client

DUET, *COMMANDS = sys.argv[1:]
HERE = Path(__file__).resolve().parent
PASSWORD = "correct horse battery"
#: The pages of the manual, and the tests that run their examples.
MANUAL = """README.md docs :!docs/adr :!docs/testing :!*.png examples/chat/*.sql
    sdk/pytest.ini sdk/conftest.py sdk/harness.py sdk/tests/test_packages.py
    sdk/python/tests/*_page.py sdk/python/tests/test_testing_workers.py
    sdk/behaviours/python/agent_*.py sdk/behaviours/python/conftest.py
    sdk/behaviours/python/helpers.py sdk/behaviours/python/provider.py
    sdk/behaviours/python/test_agents.py sdk/behaviours/python/test_agent_failures.py
    sdk/behaviours/python/test_agent_history.py sdk/typescript/test/harness.js
    sdk/guides/teams.js sdk/guides/teams.test.js sdk/behaviours/typescript/agent.test.js
    sdk/behaviours/typescript/agent-reports.test.js sdk/behaviours/typescript/agents.js
    sdk/behaviours/typescript/mocks.js sdk/behaviours/typescript/provider.js
    sdk/behaviours/typescript/support.js package.json"""


def address():
    with socket.create_server(("127.0.0.1", 0)) as free:
        return f"127.0.0.1:{free.getsockname()[1]}"


HTTP, RPC = address(), address()
os.environ |= {"DUET_ROOT_PASSWORD": PASSWORD, "DUET_PG": address(), "DUET_URL": f"http://{HTTP}"}
os.environ |= {"DUET_USER": "root", "DUET_PASSWORD": PASSWORD}


@contextmanager
def recording(name):
    """Yields the client of a new node. Then stops the node, and packs its data."""
    with tempfile.TemporaryDirectory() as kept:
        serve = [DUET, "serve", "--bootstrap", "--data-dir", f"{kept}/stopped"]
        node = subprocess.Popen([*serve, "--http", HTTP, "--rpc", RPC], cwd=kept)
        try:
            while subprocess.run([DUET, "sql", "-c", "SELECT 1"], capture_output=True).returncode:
                assert node.poll() is None
                time.sleep(0.1)
            with Client() as db:
                yield db
            subprocess.run([DUET, "cluster", "snapshot"], check=True)
        finally:
            node.terminate()
        assert node.wait(60) == 0
        Path(kept, "written-at").write_text(str(int(time.time())))
        archive = HERE / name / "data.tar.gz"
        subprocess.run(["tar", "-czf", archive, "--exclude=LOG*", "-C", kept, "."], check=True)


with recording("programs") as db:
    db.sql("CREATE USER alice WITH PASSWORD 'correct horse 9'")
    db.sql("CREATE USER worker WITH PASSWORD 'correct horse 9' ROLE service")
    for sdk in ["python", "typescript", "rust"]:
        db.sql((HERE / "programs/schema.sql").read_text().replace("sdk", sdk))
    for command in COMMANDS:
        subprocess.run(command, shell=True, check=True)

with recording("outdated") as db:
    db.sql("CREATE USER alice WITH PASSWORD 'correct horse 9'")
    db.sql("CREATE USER worker WITH PASSWORD 'correct horse 9' ROLE service")
    # The last file copies only the rows of root, which `duet.migrations` records.
    subprocess.run([DUET, "migrate"], cwd=HERE / "outdated", check=True)
    assert "title" in db.sql("SELECT copies FROM duet.migrations ORDER BY position")[-1]["copies"]

with tempfile.TemporaryDirectory() as projects:
    for language in ["python", "typescript"]:
        subprocess.run([DUET, "init", language, "--language", language], cwd=projects, check=True)
    pack = ["tar", "-czf", HERE / "projects.tar.gz", "--exclude=vendor", "python", "typescript"]
    subprocess.run(pack, cwd=projects, check=True)

archive = ["git", "archive", "-o", HERE / "manual.tar.gz", "27dd1a1a", *MANUAL.split()]
subprocess.run(archive, cwd=HERE.parents[2], check=True)
