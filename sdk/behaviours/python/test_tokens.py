import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import httpx
import pytest
from helpers import log_in, proxy

import duetdb
from duetdb import Client
from harness import ASK, PASSWORD, REPLY, URLS, WAIT, answers

WHO = "SELECT current_user AS name"


def test_a_failed_token_function_stops_nothing(root, ns, monkeypatch):
    root.sql(f"CREATE USER {ns} WITH PASSWORD '{PASSWORD}' ROLE service")
    faults, end, attempts = [], threading.Event(), []

    def token():
        match faults.pop() if faults else None:
            case "raises":
                raise OSError("no provider")
            case "hangs":
                end.wait(WAIT)
            case "nothing":
                return None
        return log_in(ns)

    def answer(job):
        attempts.append(job.attempt)
        faults.append("raises")
        db.forget_token()
        job.write(REPLY, ["answer"], as_user=ns)

    with Client(token=token, namespace=ns, timeout=2) as db:
        faults.append("raises")
        with pytest.raises(OSError, match="no provider"):
            db.sql("SELECT 1")
        with closing(db.live("messages")) as live:
            faults.append("hangs")
            assert next(live) == []
            root.sql(ASK, ["a"])
            faults.append("nothing")
            db.forget_token()
            db.worker("questions", "agent", answer).run_until_idle()
            assert [row["body"] for row in next(live)] == ["answer"]
            # A new role revokes the token, which ends the stream.
            faults.append("raises")
            root.sql(f"ALTER USER {ns} SET ROLE user")
            root.sql(REPLY, ["later"], as_user=ns)
            assert any(len(rows) == 2 for rows in live)
    end.set()
    assert (faults, attempts) == ([], [1])

    def waits_for_a_person():
        time.sleep(0.3)
        return log_in(ns)

    # A call of the program waits for as long as the function takes.
    monkeypatch.setattr("duetdb._transport._TOKEN_CALL_SECONDS", 0)
    with Client(token=waits_for_a_person, timeout=0.1) as db:
        assert db.sql(WHO, timeout=WAIT) == [{"name": ns}]


def test_a_logout_ends_only_its_own_login(alice):
    token = log_in("alice")
    with (
        Client(user="alice", password=PASSWORD) as used,
        Client(user="alice", password=PASSWORD) as unused,
        Client(token=token) as given,
        Client(token=token) as copy,
    ):
        assert used.sql(WHO) == copy.sql(WHO) == [{"name": "alice"}]
        for db in (used, unused, given, used):
            db.logout()
        for db in (used, unused, given, copy):
            with pytest.raises(duetdb.AuthenticationError):
                db.sql(WHO)
    assert alice.sql(WHO) == [{"name": "alice"}]


def test_a_forgotten_token_changes_the_user(root, alice, ns):
    root.sql(f"CREATE USER {ns} WITH PASSWORD '{PASSWORD}' ROLE dba")
    headers = {"Authorization": f"Bearer {(other := log_in(ns))}"}
    body = {"user": "alice", "name": ns}
    key = httpx.post(f"{URLS[0]}/v1/api/auth/keys", json=body, headers=headers, timeout=WAIT)
    tokens, names = [log_in("alice"), key.json()["key"], other], []

    def signs_in_during_a_write(path, body, forward):
        response = forward()
        if b"retried" not in body or names:
            return response
        db.forget_token()
        names.extend(db.sql(WHO))
        return None

    with (
        proxy(signs_in_during_a_write) as url,
        Client(url, token=lambda: tokens.pop(0), namespace=ns) as db,
        ThreadPoolExecutor(1) as thread,
    ):
        live = db.live("messages")
        assert (next(live), db.sql(WHO), len(tokens)) == ([], [{"name": "alice"}], 2)
        db.forget_token()
        db.sql(REPLY, ["with a key"])
        assert (len(next(live)), len(tokens)) == (1, 1)
        idle = db.live("tokens")
        assert next(idle) == []
        waiting = thread.submit(next, idle)
        with db.transaction() as tx:
            db.sql(REPLY, ["retried"])
            tx.sql(REPLY, ["transaction"])
        for ended in [lambda: waiting.result(WAIT), lambda: next(live)]:
            with pytest.raises(duetdb.AuthenticationError, match="another user"):
                ended()
        live = db.live("messages")
        assert (names, answers(db), next(live)) == ([{"name": ns}], [], [])
        tokens.append(None)
        db.forget_token()
        for ended in [lambda: db.sql(WHO), lambda: next(live)]:
            with pytest.raises(duetdb.AuthenticationError):
                ended()
    assert answers(alice) == ["retried", "transaction", "with a key"]
