import asyncio
import os
import socket
import threading
from contextlib import contextmanager
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from uuid import uuid4

import httpx
import pytest

import duetdb
from duetdb import AsyncClient, Client, Json, Upload
from harness import PASSWORD, URLS

VALUES = [
    ("BOOLEAN", True),
    ("INT", -7),
    ("BIGINT", 2**63 - 1),
    ("DOUBLE", 0.1),
    ("DOUBLE", float("-inf")),
    ("NUMERIC", Decimal("12345678901234567890123456789012345678901234567890.10")),
    ("DECIMAL(10, 2)", Decimal("1.50")),
    ("TEXT", "it's $1; \\ \u2028 \U0001f600"),
    ("TIMESTAMP", datetime(2026, 4, 18, 12, 0, 0, 123456)),
    ("TIMESTAMPTZ", datetime(2026, 4, 18, 12, tzinfo=UTC)),
    ("DATE", date(2026, 4, 18)),
    ("TIME", time(12, 0, 1, 5)),
    ("UUID", uuid4()),
    ("BYTES", b"\x00\xff\\"),
    ("BYTES", b""),
    ("JSONB", {"big": 2**70, "list": [None, "x"]}),
    ("BIGINT[]", [2**62 + 1, None]),
    ("TEXT[]", ["a,b", 'c"', "NULL"]),
    ("BYTES[]", [b"\x01", b""]),
    ("DATE[]", []),
    ("NUMERIC[]", [Decimal("1.10")]),
    ("TEXT", None),
]


def test_values_are_the_same_in_results_live_rows_and_jobs(root, ns):
    columns = ", ".join(f"c{at} {name}" for at, (name, _) in enumerate(VALUES))
    root.sql(f"""CREATE TABLE t ({columns}); CREATE TOPIC {ns}.rows;
                 ALTER TOPIC {ns}.rows ADD SOURCE t ON INSERT""")
    marks = ", ".join(f"${at + 1}" for at in range(len(VALUES)))
    assert root.sql(f"INSERT INTO t VALUES ({marks})", [v for _, v in VALUES]).row_count == 1
    rows = [root.sql("SELECT * FROM t")[0], next(root.live("t"))[0]]
    worker = root.worker("rows", "g", lambda job: (rows.append(job.row), worker.stop()))
    worker.run()
    expected = repr({f"c{at}": value for at, (_, value) in enumerate(VALUES)})
    assert [repr(row) for row in rows] == [expected] * 3


def test_other_parameters(root):
    noon = datetime(2026, 4, 18, 14, tzinfo=timezone(timedelta(hours=2)))
    sql = "SELECT $1::jsonb AS list, $2 + $3 AS time, $4 AS big, 'infinity'::date AS far"
    [row] = root.sql(sql, [Json([]), noon, timedelta(seconds=-1.5), 10**30])
    time = noon - timedelta(seconds=1.5)
    assert row == {"list": [], "time": time, "big": 10**30, "far": "infinity"}
    for params in ([object()], "text", {"a": 1}):
        with pytest.raises(TypeError):
            root.sql("SELECT $1", params)
    with pytest.raises(TypeError, match="as_usr"):
        root.sql("SELECT 1", as_usr="alice")


def test_an_error_names_its_cause(root):
    root.sql("CREATE TABLE t (id INT CONSTRAINT positive CHECK (id > 0), name TEXT NOT NULL)")
    for values, cause in [
        ("(0, 'a')", ("23514", "t", None, "positive")),
        ("(1, NULL)", ("23502", "t", "name", None)),
    ]:
        with pytest.raises(duetdb.ConstraintViolation) as raised:
            root.sql(f"INSERT INTO t VALUES {values}")
        error = raised.value
        assert (error.sqlstate, error.table, error.column, error.constraint) == cause


def test_errors_have_types(root, alice):
    root.sql("CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1)")
    for client, sql, kind in [
        (root, "INSERT INTO t VALUES (1)", duetdb.UniqueViolation),
        (root, "INSERT INTO t VALUES (NULL)", duetdb.ConstraintViolation),
        (root, "SELECT * FROM missing", duetdb.NotFound),
        (alice, "DROP TABLE t", duetdb.PermissionDenied),
    ]:
        with pytest.raises(kind) as caught:
            client.sql(sql)
        assert not caught.value.maybe_applied
    with pytest.raises(duetdb.Error) as caught:
        root.sql("SELECT 1;\nSELEC 2")
    assert (caught.value.code, caught.value.details["line"]) == ("INVALID_SQL", 2)
    with Client(user="alice", password="wrong") as db, pytest.raises(duetdb.AuthenticationError):
        db.sql("SELECT 1")
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{closed.getsockname()[1]}"
        with Client(url, retry_for=3600) as db, pytest.raises(duetdb.Unavailable, match=url):
            db.sql("SELECT 1")


def test_transactions_commit_completely_or_not_at_all(root):
    root.sql("CREATE TABLE t (id INT PRIMARY KEY)")
    insert = "INSERT INTO t VALUES ($1)"
    with root.transaction() as tx:
        tx.sql(insert, [1])
        assert root.sql("SELECT * FROM t") == []

    def raises():
        with root.transaction() as tx:
            tx.sql(insert, [2])
            raise KeyError

    def ignores_an_error():
        with root.transaction() as tx:
            tx.sql(insert, [3])
            with pytest.raises(duetdb.UniqueViolation):
                tx.sql(insert, [1])

    with pytest.raises(KeyError):
        raises()
    with pytest.raises(duetdb.Error, match="rolled back"):
        ignores_an_error()
    with pytest.raises(duetdb.UniqueViolation):
        root.batch([(insert, [4]), (insert, [1])])
    with pytest.raises(RuntimeError):
        tx.sql(insert, [5])
    assert root.batch([(insert, [6]), ("SELECT id FROM t ORDER BY id", [])])[1] == [
        {"id": 1},
        {"id": 6},
    ]


@contextmanager
def lossy_client(ns, loses):
    """A client behind a proxy that drops the first response to each request that `loses` picks."""
    lost = set()

    class Proxy(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            response = httpx.post(URLS[0] + self.path, content=body, headers=dict(self.headers))
            request = self.headers["Idempotency-Key"] or body
            if loses in body and request not in lost:
                lost.add(request)
                return
            self.send_response(response.status_code)
            self.end_headers()
            self.wfile.write(response.content)

    with ThreadingHTTPServer(("127.0.0.1", 0), Proxy) as proxy:
        threading.Thread(target=proxy.serve_forever, args=[0.01], daemon=True).start()
        with Client(f"http://127.0.0.1:{proxy.server_port}", namespace=ns) as client:
            yield client
        proxy.shutdown()
    assert lost


def test_a_write_whose_response_is_lost_takes_effect_once(root, ns, tmp_path):
    root.sql("CREATE TABLE t (name TEXT, file FILE)")
    (tmp_path / "a.txt").write_text("content")
    with lossy_client(ns, b"INSERT") as db:
        assert db.sql("INSERT INTO t (name) VALUES ('plain') RETURNING name") == [{"name": "plain"}]
        db.batch([("INSERT INTO t (name) VALUES ($1)", ["batch"])])
        files = {"f": Upload(str(tmp_path / "a.txt"))}
        with pytest.raises(FileNotFoundError):
            db.sql("SELECT FILE('f')", files={"f": Upload(str(tmp_path / "missing"))})
        db.sql("INSERT INTO t VALUES ($1, FILE('f'))", ["file"], files=files)
        with pytest.raises(duetdb.Error, match="was committed"):
            db.sql("INSERT INTO t (name) VALUES ('large') RETURNING repeat(name, 20000)")
        # The statement has run, but the program cannot know that.
        with (
            pytest.raises(duetdb.Error, match="rolled back"),
            db.transaction() as tx,
            pytest.raises(duetdb.WriteConflict),
        ):
            tx.sql("INSERT INTO t (name) VALUES ('in doubt')")
    with lossy_client(ns, b"COMMIT") as db, db.transaction() as tx:
        tx.sql("INSERT INTO t (name) VALUES ('transaction')")
    rows = root.sql("SELECT * FROM t ORDER BY name")
    assert [row["name"] for row in rows] == ["batch", "file", "large", "plain", "transaction"]
    file = rows[1]["file"]
    assert (file.name, file.mime, root.download("t", file)) == ("a.txt", "text/plain", b"content")


def test_a_revoked_token_is_replaced(root, ns):
    root.sql(f"CREATE USER {ns} WITH PASSWORD '{PASSWORD}'")
    tokens = []

    async def new_token():
        async with httpx.AsyncClient() as http:
            login = {"user": ns, "password": PASSWORD}
            tokens.append((await http.post(f"{URLS[0]}/v1/api/auth/login", json=login)).json())
        return tokens[-1]["access_token"]

    async def main():
        async with AsyncClient(token=new_token) as db:
            await asyncio.gather(*(db.sql("SELECT 1") for _ in range(5)))
            root.sql(f"ALTER USER {ns} SET ROLE service")
            await asyncio.gather(*(db.sql("SELECT 1") for _ in range(5)))

    with Client(user=ns, password=PASSWORD) as with_password:
        with_password.sql("SELECT 1")
        asyncio.run(main())
        assert with_password.sql("SELECT current_user AS name") == [{"name": ns}]
    assert len(tokens) == 2
    old = tokens[0]["access_token"]
    with Client(token=old) as db, pytest.raises(duetdb.AuthenticationError):
        db.sql("SELECT 1")


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_process_can_use_the_client(root):
    if (child := os.fork()) == 0:
        try:
            os._exit(root.sql("SELECT 7 AS n")[0]["n"])
        finally:
            os._exit(1)
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 7
    assert root.sql("SELECT 8 AS n") == [{"n": 8}]
