"""Tests the codecs of pgvector's Python package, in text and binary."""

import asyncio

import asyncpg
import numpy
import psycopg
from common import urls
from pgvector.asyncpg import register_vector as register_asyncpg
from pgvector.psycopg import register_vector
from plans import assert_uses

POINTS = numpy.random.default_rng(1).standard_normal((50, 768), dtype=numpy.float32)
NEAREST = numpy.linalg.norm(POINTS - POINTS[7], axis=1).argsort()[:5].tolist()

with psycopg.connect(urls()[0], autocommit=True) as connection:
    connection.execute("CREATE EXTENSION IF NOT EXISTS vector")
    register_vector(connection)
    connection.execute("CREATE TABLE points (id INT PRIMARY KEY, v vector(768))")
    notices = []
    connection.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    connection.execute("CREATE INDEX ON points USING hnsw (v vector_l2_ops) WITH (m = 16)")
    assert not notices
    with connection.cursor().copy("COPY points FROM STDIN (FORMAT binary)") as copy:
        copy.set_types(["int4", "vector"])
        for row in enumerate(POINTS[:-1]):
            copy.write_row(row)
    connection.execute("INSERT INTO points VALUES (49, %b)", [POINTS[-1]])
    for place, binary in [("%t", False), ("%b", True)]:
        query = f"SELECT id, v FROM points ORDER BY v <-> {place} LIMIT 5"
        rows = connection.execute(query, [POINTS[7]], binary=binary).fetchall()
        assert [number for number, _ in rows] == NEAREST
        assert all(numpy.array_equal(point, POINTS[number]) for number, point in rows)
assert_uses("points_v_idx", "<->")


async def search(url):
    connection = await asyncpg.connect(url)
    await register_asyncpg(connection)
    rows = await connection.fetch("SELECT id, v FROM points ORDER BY v <-> $1 LIMIT 5", POINTS[7])
    assert [row["id"] for row in rows] == NEAREST
    assert numpy.array_equal(rows[0]["v"], POINTS[7])
    await connection.close()


asyncio.run(search(urls()[1]))
