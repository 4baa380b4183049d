import asyncio
from contextlib import aclosing

import pytest

import duetdb
from duetdb import AsyncClient, Client
from harness import PASSWORD, fault, urls_from

SAY = "INSERT INTO messages (chat_id, author, body) VALUES ($1, 'agent', $2)"


def bodies(rows):
    return [row["body"] for row in rows]


def test_changes_go_on_after_the_loss_of_a_node_and_of_the_token(root, ns):
    root.sql(f"CREATE USER {ns} WITH PASSWORD '{PASSWORD}'")
    leader = fault("leader")
    with Client(urls_from(leader), user=ns, password=PASSWORD, namespace=ns) as db:
        db.sql(SAY, ["a", "first"])
        changes = db.follow("messages")
        assert [next(changes).kind, next(changes).kind] == ["row", "ready"]

        def next_insert():
            change = next(change for change in changes if change.kind != "ready")
            assert change.kind == "insert"
            return change

        fault(f"kill {leader}")
        root.sql(SAY, ["a", "of root"])
        root.sql(SAY, ["a", "second"], as_user=ns)
        fault(f"start {leader}")
        second = next_insert()
        root.sql(f"ALTER USER {ns} SET ROLE service")
        root.sql(SAY, ["a", "third"], as_user=ns)
        assert bodies([second.row, next_insert().row]) == ["second", "third"]
        assert next(db.follow("messages", after=second.position)).row["body"] == "third"


def test_live_rows_follow_a_condition_and_a_change_of_the_table(root, ns):
    chat = "x' OR 'a' = 'a\\"

    async def main():
        async with (
            AsyncClient(namespace=ns) as db,
            aclosing(db.live("messages", where={"chat_id": chat, "stopped": False})) as states,
        ):
            assert await anext(states) == []
            await db.batch([(SAY, ["x", "other"]), (SAY, [chat, "own"])])
            assert bodies(await anext(states)) == ["own"]
            await db.sql("ALTER TABLE messages ADD COLUMN big BIGINT DEFAULT 5")
            assert [row["big"] for row in await anext(states)] == [5]
            await db.sql("UPDATE messages SET stopped = true")
            assert await anext(states) == []

    asyncio.run(main())


def test_a_bad_query_raises(alice):
    with pytest.raises(duetdb.NotFound):
        next(alice.follow("missing"))
    with pytest.raises(duetdb.Error, match="nope"):
        next(alice.live("messages", where={"nope": 1}))
