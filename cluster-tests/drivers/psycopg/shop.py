"""Tests psycopg 3 with a shop: pool, all types, transactions, COPY, pipelines and cursors."""

import datetime
import os
import sys
import uuid
from decimal import Decimal

import psycopg
from psycopg import errors
from psycopg.rows import class_row, dict_row
from psycopg.types.json import Jsonb
from psycopg_pool import ConnectionPool

sys.path.append(os.path.join(os.path.dirname(__file__), ".."))
from nodes import kill  # noqa: E402

SCHEMA = """
CREATE TABLE products (
    id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    name text NOT NULL UNIQUE,
    price numeric(10, 2) NOT NULL CHECK (price > 0),
    stock int NOT NULL CHECK (stock >= 0),
    details jsonb NOT NULL DEFAULT '{}'
);
CREATE TABLE orders (
    id uuid PRIMARY KEY,
    product int NOT NULL REFERENCES products,
    quantity int NOT NULL,
    placed timestamptz NOT NULL DEFAULT now()
);
CREATE INDEX ON orders (product);
CREATE TABLE samples (
    id int PRIMARY KEY, small int2, big int8, r real, d double precision, ok bool,
    name varchar(30), raw bytea, day date, at time, id2 uuid, doc json, moment timestamptz
)
"""


class Product:
    def __init__(self, id, name, price, stock):
        self.id, self.name, self.price, self.stock = id, name, price, stock


def run(pool, work):
    """Runs `work` in a transaction. Repeats it after a conflict, or if its node was killed."""
    for _ in range(20):
        try:
            with pool.connection() as conn, conn.transaction():
                return work(conn)
        except (errors.SerializationFailure, psycopg.OperationalError) as error:
            print("again:", type(error).__name__, str(error).strip(), flush=True)
    raise SystemExit("the transaction never succeeded")


def order(key, product, quantity, meanwhile=lambda conn: None):
    """Returns a function that places an order. Repeating it is safe, as the order has a key."""

    def work(conn):
        if conn.execute("SELECT 1 FROM orders WHERE id = %s", [key]).fetchone():
            return
        stock = conn.execute("SELECT stock FROM products WHERE id = %s", [product]).fetchone()[0]
        meanwhile(conn)
        conn.execute("UPDATE products SET stock = %s WHERE id = %s", [stock - quantity, product])
        conn.execute(
            "INSERT INTO orders (id, product, quantity) VALUES (%s, %s, %s)",
            [key, product, quantity],
        )

    return work


def types(conn):
    """Checks that values of all types are returned as they were sent, as text and in binary."""
    now = datetime.datetime(2026, 4, 18, 12, 30, 1, 250000, tzinfo=datetime.timezone.utc)
    row = (
        1, -2, 2**62, 0.5, 0.1, True, "naïve 'quoted' \\ text", b"\x00\xff", now.date(),
        datetime.time(1, 2, 3, 4), uuid.uuid4(), {"a": [1, None, "é"]}, now,
    )  # fmt: skip
    sent = [Jsonb(value) if isinstance(value, dict) else value for value in row]
    conn.execute(f"INSERT INTO samples VALUES ({', '.join(['%s'] * len(row))})", sent)
    conn.execute("INSERT INTO samples (id) VALUES (%s)", [2])
    for binary in [False, True]:
        cursor = conn.cursor(binary=binary)
        found = cursor.execute("SELECT * FROM samples ORDER BY id").fetchall()
        assert found == [row, (2,) + (None,) * 12], found
    names = [column.name for column in cursor.description]
    assert names[:3] == ["id", "small", "big"], names
    # A JSON parameter stays JSON, even where a text would also be valid.
    nested = "SELECT jsonb_build_object('a', %s), %s || %s"
    found = conn.execute(nested, [Jsonb([1]), Jsonb({"a": 1}), Jsonb({"b": 2})]).fetchone()
    assert found == ({"a": [1]}, {"a": 1, "b": 2}), found


def read_in_parts(conn):
    """Checks that a cursor at the server returns its rows in parts, as text and in binary."""
    query = "SELECT id, name, day FROM samples WHERE id > %s ORDER BY id"
    for binary in [False, True]:
        with conn.cursor("parts", binary=binary) as cursor:
            cursor.execute(query, [9])
            assert [column.name for column in cursor.description] == ["id", "name", "day"]
            assert cursor.fetchone() == (10, "name 10", datetime.date(2026, 1, 1))
            assert [id for id, _, _ in cursor.fetchmany(2)] == [11, 12]
            cursor.scroll(5)
            assert [id for id, _, _ in cursor] == list(range(18, 1000))
            assert cursor.fetchall() == []
    tags = [
        conn.execute(text).statusmessage
        for text in [
            "DECLARE plain CURSOR FOR VALUES (1), (2), (3)", "MOVE plain", "FETCH ALL plain",
            "CLOSE plain", "CLOSE ALL",
        ]
    ]  # fmt: skip
    expected = ["DECLARE CURSOR", "MOVE 1", "FETCH 2", "CLOSE CURSOR", "CLOSE CURSOR ALL"]
    assert tags == expected, tags
    # The rows of a BINARY cursor are binary even if the client asks for no format.
    conn.execute("DECLARE raw BINARY CURSOR FOR SELECT 258::int")
    result = conn.execute("FETCH raw").pgresult
    assert (result.fformat(0), result.get_value(0, 0)) == (1, b"\x00\x00\x01\x02")


def main():
    with psycopg.connect(autocommit=True) as conn:
        conn.execute(SCHEMA)
        types(conn)
        # Outside of a transaction, only a cursor WITH HOLD returns its rows in parts.
        with conn.cursor("held", withhold=True) as cursor:
            cursor.execute("SELECT id FROM samples ORDER BY id")
            assert [cursor.fetchone(), *cursor.fetchall()] == [(1,), (2,)]

    # psycopg reads the hosts, the user and the password from PGHOST, PGPORT, PGUSER, PGPASSWORD.
    def configure(conn):
        conn.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ

    pool = ConnectionPool(
        min_size=2, configure=configure, check=ConnectionPool.check_connection, open=True
    )

    with pool.connection() as conn:
        with conn.cursor() as cursor:
            cursor.executemany(
                "INSERT INTO products (name, price, stock, details) VALUES (%s, %s, %s, %s)"
                " RETURNING id",
                [("tea", Decimal("3.50"), 10, Jsonb({"tags": ["hot"]})),
                 ("cake", Decimal("4.25"), 5, Jsonb({}))],
                returning=True,
            )  # fmt: skip
            ids = [cursor.fetchone()[0]]
            while cursor.nextset():
                ids.append(cursor.fetchone()[0])
            assert ids == [1, 2], ids

        # A refused statement is rolled back to its savepoint, and the transaction continues.
        into_products = "INSERT INTO products (name, price, stock) VALUES"
        for statement, refusal in [
            (f"{into_products} ('tea', 1, 1)", errors.UniqueViolation),
            (f"{into_products} ('coffee', -1, 1)", errors.CheckViolation),
            (f"{into_products} (NULL, 1, 1)", errors.NotNullViolation),
            ("INSERT INTO orders VALUES (gen_random_uuid(), 9, 1)", errors.ForeignKeyViolation),
            ("SELECT nothing FROM products", errors.UndefinedColumn),
            ("SELECT * FROM nothing", errors.UndefinedTable),
        ]:
            try:
                with conn.transaction():
                    conn.execute(statement)
            except refusal as error:
                assert error.diag.message_primary, statement
            else:
                raise SystemExit(f"{statement} was not refused")
        hot = "SELECT id, name, price, stock FROM products WHERE details @> %s"
        cursor = conn.cursor(row_factory=class_row(Product))
        tea = cursor.execute(hot, [Jsonb({"tags": ["hot"]})]).fetchone()
        assert (tea.name, tea.price) == ("tea", Decimal("3.50")), vars(tea)

    # Two buyers read the same stock. The second one repeats its transaction.
    attempts = []

    def buy_too(conn):
        attempts.append(conn)
        if len(attempts) == 1:
            run(pool, order(uuid.uuid4(), 1, 1))

    run(pool, order(uuid.uuid4(), 1, 2, buy_too))
    assert len(attempts) == 2, attempts

    # The node of the connection is killed in the middle of a transaction.
    attempts.clear()

    def kill_node(conn):
        attempts.append(conn)
        if len(attempts) == 1:
            kill(conn.info.host, conn.info.port)

    run(pool, order(uuid.uuid4(), 1, 3, kill_node))

    with pool.connection() as conn:
        rows = (
            conn.cursor(row_factory=dict_row)
            .execute(
                "SELECT name, stock, count(o.id) AS orders, sum(quantity) AS sold FROM products p"
                " LEFT JOIN orders o ON o.product = p.id WHERE p.id = ANY(%s)"
                " GROUP BY p.id, name, stock ORDER BY name",
                [[1, 2]],
            )
            .fetchall()
        )
        assert rows == [
            {"name": "cake", "stock": 5, "orders": 0, "sold": None},
            {"name": "tea", "stock": 4, "orders": 3, "sold": 6},
        ], rows

    # Transfer many rows: with COPY, and with statements that are sent without waiting for the
    # results.
    with pool.connection() as conn:
        with conn.cursor().copy("COPY samples (id, name, day) FROM STDIN") as copy:
            for id in range(10, 1000):
                copy.write_row((id, f"name {id}", datetime.date(2026, 1, 1)))
        new = "SELECT id, name FROM samples WHERE id > 9"
        with conn.cursor().copy(f"COPY ({new}) TO STDOUT") as copy:
            copy.set_types(["int4", "text"])
            assert sum(1 for _ in copy.rows()) == 990
        read_in_parts(conn)
        with conn.pipeline():
            cursors = [conn.execute("SELECT %s::int + 1", [n]) for n in range(50)]
            assert [cursor.fetchone()[0] for cursor in cursors] == list(range(1, 51))
    with pool.connection() as conn:
        conn.autocommit = True
        conn.execute("SET app.tenant = 'old'")
        with conn.pipeline():
            conn.execute("SELECT set_config('app.tenant', %s, true)", ["new"])
            tenant = conn.execute("SELECT current_setting('app.tenant')")
        assert tenant.fetchone()[0] == "new"
        assert conn.execute("SHOW app.tenant").fetchone()[0] == "old"
    pool.close()
    print("done")


main()
