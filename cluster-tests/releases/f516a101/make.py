"""Writes the data in the directories beside it with the server and the Python SDK of f516a101.

    python3 make.py PATH_OF_DUET
"""

import json
import os
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from duetdb import Client, Upload

DUET = sys.argv[1]
HERE = Path(__file__).resolve().parent
PASSWORD = "correct horse battery"
#: The SHA-256 of the file of row 0 in `rewritten-cells`.
OF_FIRST = "df3f619804a92fdb4057192dc43dd748ea778adc52bc498ce80524c014b81119"


def address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as free:
        return f"127.0.0.1:{free.getsockname()[1]}"


HTTP, RPC = address(), address()
os.environ |= {"DUET_ROOT_PASSWORD": PASSWORD, "DUET_PG": address(), "DUET_URL": f"http://{HTTP}"}
os.environ |= {"DUET_USER": "root", "DUET_PASSWORD": PASSWORD}


def succeeds(*arguments: str) -> bool:
    return subprocess.run([DUET, *arguments], capture_output=True).returncode == 0


@contextmanager
def recording(name: str, fatal: str | None = None) -> Iterator[Client]:
    """Yields the client of a new node. Then stops it, in order or with `fatal`, and packs it."""
    with tempfile.TemporaryDirectory() as kept:
        data_dir = f"{kept}/{'crashed' if fatal else 'stopped'}"
        serve = [DUET, "serve", "--bootstrap", "--data-dir", data_dir]
        node = subprocess.Popen([*serve, "--http", HTTP, "--rpc", RPC], cwd=kept)
        try:
            while not succeeds("sql", "-c", "SELECT 1"):
                assert node.poll() is None
                time.sleep(0.1)
            with Client() as db:
                yield db
            if fatal:
                assert not succeeds("sql", "-c", fatal)
                assert node.wait(60) == 1
            else:
                assert succeeds("cluster", "snapshot")
                node.terminate()
                assert node.wait(60) == 0
        finally:
            node.kill()
        Path(kept, "written-at").write_text(str(int(time.time())))
        archive = HERE / name / "data.tar.gz"
        archive.parent.mkdir(exist_ok=True)
        subprocess.run(["tar", "-czf", archive, "--exclude=LOG*", "-C", kept, "."], check=True)


with recording("poison", fatal="ALTER TABLE shop.items ALTER price TYPE NUMERIC(8,2)") as db:
    db.sql("""CREATE NAMESPACE shop; CREATE TOPIC shop.changes;
        CREATE TABLE shop.items (id INT PRIMARY KEY, price NUMERIC(8,3));
        ALTER TOPIC shop.changes ADD SOURCE shop.items ON DELETE;
        ALTER TOPIC shop.changes ADD SOURCE shop.items ON UPDATE WITH (payload = 'diff');
        INSERT INTO shop.items VALUES (1, 1.125);
        CREATE TYPE shop.mood AS ENUM ('glad');
        CREATE TABLE shop.t (id INT, email TEXT, state shop.mood);
        INSERT INTO shop.t VALUES (1, 'a', 'glad'), (2, 'b', 'glad');
        ALTER TABLE shop.t ADD UNIQUE (email), ADD PRIMARY KEY (id);
        CREATE INDEX labels ON shop.t ((state::text));
        ALTER TYPE shop.mood RENAME VALUE 'glad' TO 'happy';
        DELETE FROM shop.t WHERE id = 1""")
    assert not succeeds("cluster", "check")

with recording("rewritten-cells") as db:
    db.sql("""CREATE NAMESPACE s;
        CREATE TABLE s.t (id INT PRIMARY KEY, attachment FILE CHECK (
            id <> 1 OR attachment::json ->> 'size' = '1'));
        CREATE TABLE s.imported (id INT PRIMARY KEY, attachment FILE);
        CREATE TABLE s.filled (id INT PRIMARY KEY, attachment FILE)""")
    changes: list[dict[str, object]] = [
        {},
        {"size": 1},
        {"sha256": "../x"},
        {"sha256": OF_FIRST},
        {"mime": "no type"},
        {"mime": "a/" + "b" * 300},
        {"name": "é" * 300},
        {"name": "a\r\n\r\nb\x01"},
        {"name": "\\a" * 120},
    ]
    for n, change in enumerate(changes):
        cell = f"(FILE('f')::text::jsonb || '{json.dumps(change)}'::jsonb)::text"
        files = {"f": Upload(n.to_bytes(4), name="f.bin")}
        db.sql(f"INSERT INTO s.t VALUES ({n}, {cell})", files=files)
    assert OF_FIRST in db.sql("SELECT attachment::text AS cell FROM s.t WHERE id = 0")[0]["cell"]

with recording("time-zones") as db:
    db.sql("""CREATE NAMESPACE z;
        CREATE TABLE z.t (
            id INT PRIMARY KEY,
            at TIMESTAMPTZ CHECK ((at AT TIME ZONE 'America/Vancouver')::date < '2027-01-10'));
        CREATE INDEX days ON z.t (((at AT TIME ZONE 'America/Vancouver')::date));
        INSERT INTO z.t VALUES (1, '2027-01-10 07:30Z');
        CREATE TABLE z.d (at TIMESTAMPTZ DEFAULT '2027-01-10 00:00 America/Vancouver');
        CREATE TOPIC z.e;
        CREATE SCHEDULE s ON z.e CRON '0 9 10 1 *' TIME ZONE 'America/Vancouver' PAYLOAD 'due'""")
    assert db.sql("SELECT extract(hour FROM next_at)::int AS h FROM system.schedules")[0]["h"] == 17

with recording("groups") as db:
    for ns in ["busy", "idle"]:
        db.sql(f"""CREATE NAMESPACE {ns};
            CREATE USER TABLE {ns}.asked (id INT PRIMARY KEY, chat TEXT);
            CREATE TOPIC {ns}.work;
            CREATE TOPIC {ns}.dead;
            ALTER TOPIC {ns}.work ADD SOURCE {ns}.asked ON INSERT KEY (chat);
            CREATE CONSUMER GROUP 'g' ON {ns}.work WITH (ordered_by_key = true, user_signals = true,
                dead_letter = '{ns}.dead', backoff_ms = 0, lease_seconds = 3600);
            INSERT INTO {ns}.asked VALUES (1, '7')""")
    db.sql("CREATE TABLE busy.leases (id TEXT PRIMARY KEY)")
    [job] = db.sql("CONSUME FROM busy.work GROUP 'g'")
    db.sql("INSERT INTO busy.leases VALUES ($1)", [job["lease_id"]])
