import copy
import json
import math
import pickle
from datetime import date
from decimal import Decimal

import numpy as np
import pytest
from helpers import Response, job_rows, proxy, with_topic

import duetdb
from duetdb import Client, Json
from harness import ASK, REPLY, answers


def test_a_list_of_objects_is_json(root):
    root.sql("CREATE TABLE t (doc JSONB, docs JSONB[], nested JSONB)")
    turns = [{"role": "user", "parts": [{"n": 2**70}]}, {}]
    nested = [[{"a": None}], "text", 1, Json({"b": 2})]
    root.sql("INSERT INTO t VALUES ($1, $2, $3)", [turns, turns, nested])
    [row] = root.sql("SELECT *, cardinality(docs) AS n FROM t")
    assert row == {"doc": turns, "docs": turns, "nested": [*nested[:3], {"b": 2}], "n": 2}
    assert root.sql("SELECT $1::jsonb AS doc", [turns]) == [{"doc": turns}]
    wrapped = {"a": Json("s"), "b": (Json([Json(None)]), Json(Json(10**5000)))}
    plain = {"a": "s", "b": [[None], 10**5000]}
    [row] = root.sql("SELECT $1::jsonb AS doc, $2::jsonb[] AS docs", [wrapped, [wrapped]])
    assert row == {"doc": plain, "docs": [plain]}
    values = ["s", "1", None, [1], {"a": "b"}]
    listed = [*map(Json, values)]
    insert = "INSERT INTO t VALUES ($1, $2, $3) RETURNING *"
    [row] = root.sql(insert, [listed, listed, ["text", tuple(listed)]])
    assert row == {"doc": values, "docs": values, "nested": ["text", values]}


def test_a_result_has_its_notices(root):
    notify = "DO $$ BEGIN RAISE NOTICE 'seen'; END $$"
    assert root.sql(notify).notices == ["seen"]
    with root.transaction() as transaction:
        assert transaction.sql(notify).notices == ["seen"]
        assert transaction.sql("SELECT 1").notices == []


def test_a_request_with_a_file_keeps_its_types(root):
    root.sql("CREATE TABLE t (docs JSONB[], price JSONB, f FILE)")
    insert = "INSERT INTO t VALUES ($1, to_jsonb($2), FILE('f')) RETURNING docs, price::text"
    rows = root.sql(insert, [[Json("s")], Decimal("1.50")], files={"f": duetdb.Upload(b"content")})
    assert rows == [{"docs": ["s"], "price": "1.50"}]


def test_a_time_keeps_its_microseconds(root):
    root.sql("CREATE TABLE t (at TIMESTAMPTZ); INSERT INTO t VALUES ('2026-01-01 10:00:00.123456')")
    [row] = root.sql("SELECT at FROM t")
    assert root.sql("SELECT at = $1 AS same FROM t", [row["at"]]) == [{"same": True}]


def test_an_error_says_what_has_committed(root, ns):
    paths = []

    def counting(path, _, forward):
        paths.append(path)
        return forward()

    root.sql("CREATE TABLE t (id INT PRIMARY KEY)")
    insert = f"INSERT INTO {ns}.t VALUES (1)"
    with proxy(counting) as url, Client(url) as db, pytest.raises(duetdb.Error) as raised:
        db.sql(f"{insert}; {insert}")
    error = raised.value
    assert (error.maybe_applied, error.sqlstate, error.details["committed"]) == (True, "23505", 1)
    assert paths.count("/v1/api/sql") == 1


@pytest.mark.parametrize("payload", ["full", "diff"])
def test_a_job_gets_json_elements_unchanged(root, ns, payload):
    with_topic(root, ns, "docs JSONB[], grid JSONB[][]", payload)
    docs, grid = ["10115", 10115, "null", ["1"], {"a": "2"}], [["1", 2], ["true", "{}"]]
    params = [[*map(Json, docs)], [[*map(Json, line)] for line in grid]]
    root.sql("INSERT INTO t VALUES ($1, $2)", params)
    [row] = job_rows(root)
    assert [row.get("after", row)] == root.sql("SELECT * FROM t") == [{"docs": docs, "grid": grid}]


@pytest.mark.parametrize("payload", ["full", "diff", "key"])
def test_a_row_keeps_the_types_of_its_time(root, ns, payload):
    with_topic(root, ns, "n TEXT, day DATE, note BYTES, PRIMARY KEY (n, day)", payload)
    root.sql(r"INSERT INTO t VALUES ('007', '2026-04-18', '\xff')")
    root.sql("ALTER TABLE t ALTER COLUMN n TYPE BIGINT USING n::bigint")
    root.sql("ALTER TABLE t RENAME COLUMN day TO due; ALTER TABLE t DROP COLUMN note")
    root.sql("INSERT INTO t VALUES (8, '2026-04-19')")
    old = {"n": "007", "day": date(2026, 4, 18), **({} if payload == "key" else {"note": b"\xff"})}
    rows = [old, {"n": 8, "due": date(2026, 4, 19)}]
    if payload == "diff":
        rows = [{"before": None, "after": row} for row in rows]
    assert job_rows(root) == rows
    root.sql(f"ALTER TOPIC {ns}.rows DROP SOURCE t ON INSERT; DROP TABLE t")
    assert job_rows(root, "later") == rows


def test_a_hidden_table_leaves_a_row_in_its_json_form(root, alice, ns):
    root.sql(f"""CREATE TABLE t (id INT PRIMARY KEY, big BIGINT) WITH (ACCESS_LEVEL = 'DBA');
                 CREATE TOPIC {ns}.rows; ALTER TOPIC {ns}.rows ADD SOURCE t ON INSERT;
                 GRANT CONSUME ON TOPIC {ns}.rows TO alice;
                 INSERT INTO t VALUES (1, 5)""")
    assert job_rows(alice) == [{"id": 1, "big": "5"}]


def test_numeric_arrays_are_vectors(root, ns):
    with_topic(root, ns, "v VECTOR(3), vs VECTOR(3)[], exact DOUBLE[], doc JSONB")
    vector = np.array([0.1, -2, 3e-7], dtype=np.float32)
    params = [vector, ["[1,2,3]", None], vector, {"v": vector, "n": np.int64(7)}]
    root.sql("INSERT INTO t VALUES ($1, $2, $3, $4)", params)
    numbers = [0.1, -2.0, 3e-7]
    row = {"v": "[0.1,-2,3e-07]", "vs": ["[1,2,3]", None], "exact": numbers}
    row["doc"] = {"v": numbers, "n": 7}
    assert root.sql("SELECT * FROM t") == job_rows(root) == [row]
    row |= {"v": numbers, "vs": [[1.0, 2.0, 3.0], None]}
    with Client(namespace=ns, vectors="numbers") as db:
        assert db.sql("SELECT * FROM t") == next(db.live("t")) == job_rows(db, "other") == [row]
        for same in [vector, vector.astype(">f8"), list(vector)]:
            assert db.sql("SELECT v <-> $1 AS distance FROM t", [same]) == [{"distance": 0}]
        params = [np.arange(6)[::2], np.float32(0.1), np.bool_(True), np.float16([0.5])]
        [row] = db.sql("SELECT $1::vector AS a, $2 AS b, $3 AS c, $4::vector AS d", params)
        assert row == {"a": [0, 2, 4], "b": 0.1, "c": True, "d": [0.5]}
    with pytest.raises(TypeError, match="datetime64"):
        root.sql("SELECT $1", [np.datetime64(1, "ns")])


def test_a_used_up_limit_says_how_long_to_wait(root, alice, ns):
    root.sql(f"ALTER TOPIC {ns}.questions SET LIMIT PER USER (messages = 1, per_seconds = 3600)")
    alice.sql(ASK, ["a"])
    with pytest.raises(duetdb.Error) as refused:
        alice.sql(ASK, ["b"])
    assert (refused.value.code, refused.value.retryable) == ("RATE_LIMIT_EXCEEDED", False)
    assert 3000 < refused.value.retry_after <= 3600


@pytest.mark.parametrize("sent", [{"reason": "USER_MAX_BYTES"}, {}], ids=["new", "old"])
def test_an_error_has_its_reason(sent):
    fields = {"code": "VALUE_TOO_LARGE", "retryable": False, "maybe_applied": False, **sent}
    flat = json.dumps({"error": "full", **fields}).encode()
    nested = json.dumps({"error": {"message": "full", **fields}}).encode()

    def refuses(path, body, forward):
        if "/stream" in path:
            return Response(200, "text/event-stream", [b"event: error\ndata: %b\n\n" % flat])
        return Response(400, "application/json", [nested if path.endswith("/sql") else flat])

    with proxy(refuses) as url, Client(url, token="any") as db, Client(url) as logs_in:
        for call in [db.sql, logs_in.sql, lambda table: next(db.follow(table))]:
            with pytest.raises(duetdb.Error) as refused:
                call("a.b")
            error = refused.value
            for each in [error, copy.copy(error), pickle.loads(pickle.dumps(error))]:
                assert (each.code, each.reason) == ("VALUE_TOO_LARGE", sent.get("reason"))


def test_a_partial_failure_is_not_repeated(root, ns):
    root.sql("""CREATE USER TABLE t (n INT);
        EXECUTE AS USER 'a' (INSERT INTO t VALUES (1));
        EXECUTE AS USER 'b' (INSERT INTO t VALUES (0))""")
    requests = []

    def node(path, body, forward):
        requests.extend([path] if b"EVERY" in body else [])
        return forward()

    with proxy(node) as url, Client(url, namespace=ns) as db, pytest.raises(duetdb.Error) as failed:
        db.sql("EXECUTE AS EVERY USER (UPDATE t SET n = 2 / n)")
    assert (len(requests), failed.value.maybe_applied) == (1, True)


def test_half_a_character_is_explained(root, alice):
    half = "cut \ud83d"

    def answer(job):
        with pytest.raises(ValueError, match=r"\$1 contains half of a surrogate pair"):
            job.write(REPLY, [half])
        with pytest.raises(ValueError, match="JSON"):
            job.write(REPLY, [{"n": math.nan}])
        job.write(REPLY, [half + "\ude00"])

    for value in [half, [half], {half: 1}, [{"a": half}], Json(half)]:
        with pytest.raises(ValueError, match=r"\$2 contains half of a surrogate pair"):
            root.sql("SELECT $1, $2", [1, value])
    alice.sql(ASK, ["a"])
    root.worker("questions", "agent", answer).run_until_idle()
    assert answers(alice) == ["cut 😀"]


def test_outcomes_do_not_depend_on_texts(root, ns):
    root.sql("CREATE TABLE t (id INT PRIMARY KEY)")

    def translates(path, body, forward):
        response = forward()
        reply = response.json()
        for result in reply.get("results", []):
            result["message"] = result["tag"] = "erledigt"
        response.lines = [json.dumps(reply).encode()]
        return response

    def ignores_an_error(db):
        with db.transaction() as tx, pytest.raises(duetdb.UniqueViolation):
            tx.sql("INSERT INTO t VALUES (1)")

    with proxy(translates) as url, Client(url, namespace=ns) as db:
        large = "INSERT INTO t VALUES (1) RETURNING repeat('x', 100000)"
        assert len(db.sql(large, idempotency_key=ns)) == 1
        with pytest.raises(duetdb.Error) as lost:
            db.sql(large, idempotency_key=ns)
        with pytest.raises(duetdb.Error) as rolled_back:
            ignores_an_error(db)
    assert (lost.value.code, rolled_back.value.code) == ("RESULT_LOST", "ROLLED_BACK")


def test_equal_column_names_lose_no_value(root, ns, caplog):
    root.sql(f"""CREATE TABLE a (id INT, {ns} INT); INSERT INTO a VALUES (1, 2);
                 CREATE TABLE b (id BIGINT); INSERT INTO b VALUES (3)""")
    assert (root.sql("SELECT * FROM a").tuples, caplog.messages) == ([(1, 2)], [])
    for _ in range(2):
        rows = root.sql("SELECT * FROM a CROSS JOIN b")
    assert (rows, rows.columns, rows.tuples) == ([{"id": 3, ns: 2}], ["id", ns, "id"], [(1, 2, 3)])
    [warning] = caplog.messages
    assert "several columns named 'id'" in warning
