from contextlib import closing
from dataclasses import astuple
from itertools import islice

from helpers import proxy

from duetdb import Client


def test_live_rows_show_whole_commits(root, ns):
    root.sql("""CREATE TABLE accounts (id INT PRIMARY KEY, cents INT);
                INSERT INTO accounts VALUES (1, 80), (2, 20)""")
    streams = []

    def until_the_first_update(lines):
        has_begun = False
        for line in lines:
            yield line
            has_begun |= b"update" in line
            if has_begun and not line.strip():
                return

    def breaks_within_a_commit(path, body, forward):
        response = forward()
        if "/stream" in path:
            streams.append(path)
            if len(streams) == 1:
                response.lines = until_the_first_update(response.lines)
        return response

    def cents(rows):
        return [row["cents"] for row in rows]

    move = "UPDATE accounts SET cents = cents + $1 WHERE id = $2"
    with (
        proxy(breaks_within_a_commit) as url,
        Client(url, namespace=ns) as db,
        closing(db.live("accounts")) as live,
        closing(root.follow("accounts")) as changes,
    ):
        assert cents(next(live)) == [80, 20]
        assert [each.more for each in islice(changes, 3)] == [False] * 3
        root.batch([(move, [-30, 1]), (move, [30, 2])])
        assert (cents(next(live)), len(streams)) == ([50, 50], 2)
        assert [each.more for each in islice(changes, 2)] == [True, False]
        root.sql("INSERT INTO accounts SELECT n, 0 FROM generate_series(3, 1500) AS n")
        assert len(next(live)) == 1500


def test_writes_and_live_rows_have_their_log_index(root):
    root.sql("CREATE TABLE t (id INT)")
    with closing(root.follow("t")) as changes, closing(root.live("t")) as live:
        ready = next(changes)
        first, last = root.batch([("INSERT INTO t VALUES (1)", []), ("SELECT 1", [])])
        assert ready.log_index < first.log_index == last.log_index == next(changes).log_index
        assert root.sql("DELETE FROM t WHERE id = 2").log_index > last.log_index
        assert root.sql("SELECT 1").log_index is None
        # Programs unpack events, and serializers such as YAML's refuse a subclass of list.
        assert (len(astuple(ready)), type(next(live))) == (5, list)
