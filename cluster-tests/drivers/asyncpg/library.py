"""Tests asyncpg, which sends each parameter in the binary format of the type that the server names.

The server must therefore infer the same type for each parameter as PostgreSQL, even if only a cast
or another value determines it.
"""

import asyncio
import datetime
import uuid

import asyncpg

SCHEMA = """
CREATE TYPE genre AS ENUM ('novel', 'essay');
CREATE TABLE books (
    id int PRIMARY KEY,
    title text NOT NULL,
    pages bigint,
    kind genre DEFAULT 'novel',
    tags text[] DEFAULT '{}',
    details jsonb DEFAULT '{}',
    added timestamptz DEFAULT '2024-03-01',
    ok boolean
);
"""
DAY = datetime.timedelta(days=1)
MARCH = datetime.datetime(2024, 3, 1, tzinfo=datetime.timezone.utc)
ID = uuid.UUID(int=7)

# Statements with their parameters and the expected rows.
STATEMENTS = [
    ("INSERT INTO books (id, title, pages) VALUES ($1, $2, $3)", (1, "Emma", 400), []),
    (
        "INSERT INTO books (id, title) SELECT * FROM unnest($1::int[], $2::text[])",
        ([2, 3], ["Walden", "Essays"]),
        [],
    ),
    ("SELECT $1::int, $2::uuid, $3::text[]", (5, ID, ["a"]), [(5, ID, ["a"])]),
    ("SELECT id FROM books WHERE ($1 = 0 OR id = $1) ORDER BY id", (2,), [(2,)]),
    ("SELECT id FROM books WHERE ($1::int IS NULL OR id = $1) ORDER BY id", (3,), [(3,)]),
    ("SELECT id FROM books WHERE id = ANY($1::int[]) ORDER BY id", ([1, 3],), [(1,), (3,)]),
    ("SELECT a, b FROM unnest($1::int[], $2::text[]) AS x (a, b)", ([1], ["x"]), [(1, "x")]),
    ("SELECT generate_series($1::int, $2::int)", (1, 2), [(1,), (2,)]),
    ("UPDATE books SET pages = coalesce($1, pages) WHERE id = $2 RETURNING pages", (9, 2), [(9,)]),
    (
        "UPDATE books SET pages = CASE WHEN pages < $1 THEN $2 ELSE pages END WHERE id = 2 "
        "RETURNING pages",
        (10, 11),
        [(11,)],
    ),
    ("SELECT id FROM books WHERE added > $1::timestamptz - $2::interval LIMIT $3",
     (MARCH, DAY, 1), [(1,)]),
    ("SELECT id FROM books WHERE $1 IS TRUE AND id = 1", (True,), [(1,)]),
    ("SELECT title FROM books WHERE details @> $1::jsonb AND id = 1", ("{}",), [("Emma",)]),
    ("UPDATE books SET kind = $1 WHERE id = $2 RETURNING kind", ("essay", 3), [("essay",)]),
    ("SELECT kind FROM books WHERE kind = $1::genre", ("essay",), [("essay",)]),
    ("SELECT set_config($1, $2, $3)", ("library.user", "ann", False), [("ann",)]),
    ("SELECT current_setting('library.user')", (), [("ann",)]),
]


async def main():
    connection = await asyncpg.connect()
    await connection.execute(SCHEMA)
    for statement, parameters, expected in STATEMENTS:
        rows = [tuple(row) for row in await connection.fetch(statement, *parameters)]
        assert rows == expected, (statement, rows)
    async with connection.transaction():
        await connection.copy_records_to_table(
            "books", records=[(4, "Middlemarch", 900)], columns=["id", "title", "pages"]
        )
        titles = [row["title"] async for row in connection.cursor("SELECT title FROM books")]
        assert len(titles) == 4, titles
    notices = asyncio.Queue()
    connection.add_log_listener(lambda _, notice: notices.put_nowait(notice))
    await connection.execute("DO $$ BEGIN RAISE NOTICE 'a'; RAISE WARNING 'b'; END $$")
    for expected in [("NOTICE", "00000"), ("WARNING", "01000")]:
        notice = await notices.get()
        assert (notice.severity_en, notice.sqlstate) == expected, notice
    try:
        await connection.execute("INSERT INTO books (id, title, pages) VALUES (5, '', false)")
        raise SystemExit("a boolean was stored as a number")
    except asyncpg.DatatypeMismatchError:
        pass
    await connection.close()
    print("done")


asyncio.run(main())
