"""asyncpg's usual codec for `json` gets PostgreSQL's values.

No codec is set for `jsonb`, so its values are strings.
"""

import asyncio
import datetime
import json
import os
import uuid
from decimal import Decimal

import asyncpg

SCHEMA = """
CREATE TABLE docs (id int PRIMARY KEY, doc json, bin jsonb, list json[]);
CREATE VIEW shown AS SELECT id, json_build_array(id) AS doc, bin FROM docs;
CREATE TABLE made AS SELECT json_build_array(1) AS doc, jsonb_build_array(1) AS bin;
"""
DOC, BIN = {"a": [1]}, '{"b": [2]}'
KEY = uuid.UUID(int=7)

# Statements with their parameters and their only row.
STATEMENTS = [
    ("INSERT INTO docs VALUES (1, $1, $2, $3) RETURNING *", (DOC, BIN, [DOC]),
     (1, DOC, BIN, [DOC])),
    ("SELECT doc, bin, list FROM docs WHERE id = $1", (1,), (DOC, BIN, [DOC])),
    ("UPDATE docs SET doc = $1 RETURNING doc -> 'a', bin -> 'b', to_json(1)", (DOC,),
     ([1], "[2]", 1)),
    ("UPDATE docs SET doc = coalesce($1, doc) RETURNING doc", (DOC,), (DOC,)),
    (
        "INSERT INTO docs (id) VALUES (1) ON CONFLICT (id) DO UPDATE SET doc = $1 RETURNING doc",
        (DOC,),
        (DOC,),
    ),
    ("WITH u AS (UPDATE docs SET id = 1 RETURNING doc, bin) SELECT * FROM u", (), (DOC, BIN)),
    ("SELECT $1::json, $2::jsonb, $3::json[]", (DOC, BIN, [DOC]), (DOC, BIN, [DOC])),
    ("SELECT '[1]'::json, '[1]'::jsonb, bin::json, doc::jsonb FROM docs", (),
     ([1], "[1]", {"b": [2]}, '{"a": [1]}')),
    ("SELECT json_agg(id), jsonb_agg(id), json_object_agg('a', id) FROM docs", (),
     ([1], "[1]", {"a": 1})),
    ("SELECT coalesce(json_agg(id), '[]'), coalesce(jsonb_agg(id), '[]') FROM docs WHERE false", (),
     ([], "[]")),
    ("SELECT row_to_json(d), to_json(d), to_jsonb(d), json_agg(d) OVER () FROM (SELECT 1 AS a) d",
     (), ({"a": 1}, {"a": 1}, '{"a": 1}', [{"a": 1}])),
    ("SELECT doc -> 'a', doc #> '{a,0}', bin -> 'b', list[1], doc ->> 'a' FROM docs", (),
     ([1], 1, "[2]", DOC, "[1]")),
    ("SELECT CASE WHEN id = 1 THEN doc END, CASE WHEN id = 1 THEN bin ELSE '1' END FROM docs", (),
     (DOC, BIN)),
    ("SELECT array_agg(doc), array_agg(bin) FROM docs", (), ([DOC], [BIN])),
    ("SELECT (SELECT json_agg(id) FROM docs), (SELECT bin FROM docs)", (), ([1], BIN)),
    ("SELECT a.* FROM docs d, LATERAL (SELECT json_agg(id) FROM docs WHERE id = d.id) a", (),
     ([1],)),
    ("SELECT doc, bin FROM shown", (), ([1], BIN)),
    ("SELECT doc, bin FROM made", (), ([1], "[1]")),
    ("SELECT * FROM json_to_record($1) t (a json, b jsonb)", ({"a": 1, "b": 2},), (1, "2")),
    ("SELECT * FROM json_to_recordset($1) t (a json[])", ([DOC],), ([1],)),
    ("SELECT doc, bin FROM json_populate_record(NULL::docs, $1)", ({"doc": 1, "bin": 2},),
     (1, "2")),
    ("SELECT doc, bin FROM docs UNION ALL SELECT '1', '1' WHERE false", (), (DOC, BIN)),
    ("SELECT * FROM json_each($1), jsonb_array_elements($2) e", (DOC, "[2]"), ("a", [1], "2")),
    ("SELECT json_array_elements(doc -> 'a'), unnest(list) FROM docs", (), (1, DOC)),
    ("SELECT (id, 'x'), (doc, bin, to_json(id)), ROW(NULL::int) FROM docs", (),
     ((1, "x"), (DOC, BIN, 1), (None,))),
    ("SELECT (1.5, true, DATE '2024-03-01', ARRAY['a b'], ('', 'a\",(')), '\\x01'::bytea", (),
     ((Decimal("1.5"), True, datetime.date(2024, 3, 1), ["a b"], ("", 'a",(')), b"\x01")),
    ("SELECT array_agg((id, 'x')) FROM docs", (), ([(1, "x")],)),
    ("UPDATE docs SET id = 1 RETURNING (id, 'x')", (), ((1, "x"),)),
    ("SELECT (k, (doc, bin, k)), ARRAY[(doc, k)] FROM docs, (SELECT $1::uuid AS k) s", (KEY,),
     ((KEY, (DOC, BIN, KEY)), [(DOC, KEY)])),
    ("SELECT array_agg((id, k)) FROM docs, (SELECT $1::uuid AS k) s", (KEY,), ([(1, KEY)],)),
    ("SELECT (r).f2 FROM (SELECT ($1::uuid, ('x', 1)) AS r) s", (KEY,), (("x", 1),)),
    ("SELECT (1, $1::uuid) FROM docs WHERE id = 0 UNION ALL SELECT (1, 'x'::text)", (KEY,),
     ((1, "x"),)),
]  # fmt: skip


async def connect(host, port):
    connection = await asyncpg.connect(host=host, port=int(port))
    await connection.set_type_codec(
        "json", encoder=json.dumps, decoder=json.loads, schema="pg_catalog"
    )
    return connection


async def main():
    # A follower gets the types of writes and of transactions from the leader.
    hosts, ports = os.environ["PGHOST"].split(","), os.environ["PGPORT"].split(",")
    for host, port in zip(hosts, ports, strict=True):
        connection = await connect(host, port)
        await connection.execute(SCHEMA)
        for statement, parameters, expected in STATEMENTS:
            row = tuple(await connection.fetchrow(statement, *parameters))
            assert row == expected, (statement, row)
        async with connection.transaction():
            assert await connection.fetchval("SELECT (1, to_json(id)) FROM docs") == (1, 1)
        await connection.execute("DROP TABLE docs, made CASCADE")
        await connection.close()
    print("done")


asyncio.run(main())
