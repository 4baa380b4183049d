"""Writes the data in `programs` and `bucket` with the server and the SDKs of b694e21f.

    python3 make.py PATH_OF_DUET COMMAND...

Each command runs one of the programs up to the end of its function `begin`.
"""

import os
import socket
import subprocess
import sys
import tempfile
import time
from contextlib import contextmanager
from pathlib import Path

from duetdb import Client, Upload

DUET, *COMMANDS = sys.argv[1:]
HERE = Path(__file__).resolve().parent
PASSWORD = "correct horse battery"


def address():
    with socket.create_server(("127.0.0.1", 0)) as free:
        return f"127.0.0.1:{free.getsockname()[1]}"


HTTP, RPC = address(), address()
os.environ |= {"DUET_ROOT_PASSWORD": PASSWORD, "DUET_PG": address(), "DUET_URL": f"http://{HTTP}"}
os.environ |= {"DUET_USER": "root", "DUET_PASSWORD": PASSWORD, "DUET_FILE_CACHE_BYTES": "0"}


@contextmanager
def recording(name):
    """Yields the client of a new node and its working directory. Then stops it, and packs that."""
    with tempfile.TemporaryDirectory() as kept:
        serve = [DUET, "serve", "--bootstrap", "--data-dir", f"{kept}/stopped"]
        node = subprocess.Popen([*serve, "--http", HTTP, "--rpc", RPC], cwd=kept)
        try:
            while subprocess.run([DUET, "sql", "-c", "SELECT 1"], capture_output=True).returncode:
                assert node.poll() is None
                time.sleep(0.1)
            with Client() as db:
                yield db, Path(kept)
            subprocess.run([DUET, "cluster", "snapshot"], check=True)
        finally:
            node.terminate()
        assert node.wait(60) == 0
        Path(kept, "written-at").write_text(str(int(time.time())))
        archive = HERE / name / "data.tar.gz"
        subprocess.run(["tar", "-czf", archive, "--exclude=LOG*", "-C", kept, "."], check=True)


with recording("programs") as (db, _):
    db.sql("CREATE USER alice WITH PASSWORD 'correct horse 9'")
    db.sql("CREATE USER worker WITH PASSWORD 'correct horse 9' ROLE service")
    for sdk in ["python", "typescript", "rust"]:
        db.sql((HERE / "programs/schema.sql").read_text().replace("sdk", sdk))
    for command in COMMANDS:
        subprocess.run(command, shell=True, check=True)

with recording("bucket") as (db, kept):
    (kept / "bucket").mkdir()
    # A location is an absolute path. This one follows the node's working directory.
    db.sql("ALTER SYSTEM SET files_to = 'file:///proc/self/cwd/bucket'")
    db.sql("CREATE NAMESPACE app; CREATE TABLE app.files (id INT PRIMARY KEY, attachment FILE)")
    for n, size in enumerate([5, 4_200_000]):
        content = (bytes(range(251)) * (size // 251 + 1))[:size]
        files = {"a": Upload(content, name="a.bin")}
        db.sql("INSERT INTO app.files VALUES ($1, FILE('a'))", [n], files=files)
    while any(path.is_file() for path in (kept / "stopped/files").rglob("*")):
        time.sleep(0.1)
