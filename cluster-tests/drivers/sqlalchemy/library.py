"""Tests SQLAlchemy with a small library. Alembic's migrations create the tables."""

import datetime
import os
import sys
from decimal import Decimal

from alembic import command
from alembic.config import Config
from sqlalchemy import Integer, func, select
from sqlalchemy.exc import DBAPIError, IntegrityError
from sqlalchemy.orm import DeclarativeBase, Session, mapped_column, selectinload

from models import Author, Book, engine

HERE = os.path.dirname(__file__)
sys.path.append(os.path.join(HERE, ".."))
from nodes import kill  # noqa: E402


def run(work):
    """Runs `work` in a transaction. Repeats it after a conflict, or if its node was killed."""
    for _ in range(20):
        try:
            with Session(engine) as session, session.begin():
                return work(session)
        except DBAPIError as error:
            is_conflict = getattr(error.orig, "sqlstate", None) == "40001"
            if not (is_conflict or error.connection_invalidated):
                raise
            print("again:", str(error.orig).strip(), flush=True)
    raise SystemExit("the transaction never succeeded")


def migrate():
    """Runs the migrations forwards and backwards, and compares the tables with the models."""
    config = Config(os.path.join(HERE, "alembic.ini"))
    command.upgrade(config, "head")
    command.downgrade(config, "0001")
    command.upgrade(config, "head")
    command.check(config)


def add_many():
    """Adds 1,000 objects with 11 columns, which become one statement."""

    class Base(DeclarativeBase):
        pass

    columns = {f"value{n}": mapped_column(Integer) for n in range(11)}
    key = mapped_column(Integer, primary_key=True)
    reading = type("Reading", (Base,), {"__tablename__": "readings", "id": key, **columns})
    Base.metadata.create_all(engine)
    run(lambda session: session.add_all(reading(**dict.fromkeys(columns, n)) for n in range(1000)))
    total = run(lambda session: session.scalar(select(func.sum(reading.value10))))
    assert total == sum(range(1000)), total


def main():
    migrate()
    add_many()

    def fill(session):
        session.add_all([
            Author(name="Ursula", born=datetime.date(1929, 10, 21), books=[
                Book(title="The Dispossessed", price=Decimal("9.50"), state="new"),
                Book(title="Tehanu", price=Decimal("7.25"), state="used", extra={"pages": 226}),
            ]),
            Author(name="Stanisław", born=datetime.date(1921, 9, 12)),
        ])  # fmt: skip

    run(fill)
    try:
        run(lambda session: session.add(Author(name="Ursula", born=datetime.date(2000, 1, 1))))
        raise SystemExit("a second Ursula was accepted")
    except IntegrityError as error:
        assert error.orig.sqlstate == "23505", error

    with Session(engine) as session:
        authors = session.scalars(
            select(Author).options(selectinload(Author.books)).order_by(Author.name)
        ).all()
        assert [(author.name, len(author.books)) for author in authors] == [
            ("Stanisław", 0),
            ("Ursula", 2),
        ]
        tehanu = session.scalars(select(Book).where(Book.extra["pages"].as_integer() > 200)).one()
        assert (tehanu.title, tehanu.price) == ("Tehanu", Decimal("7.25")), tehanu
        age = datetime.datetime.now(datetime.timezone.utc) - tehanu.added
        assert abs(age) < datetime.timedelta(minutes=10), age
        totals = session.execute(
            select(Author.name, func.sum(Book.price), func.count())
            .join(Author.books)
            .group_by(Author.name)
        ).all()
        assert totals == [("Ursula", Decimal("16.75"), 2)], totals
    title = Book.title == "Tehanu"

    def lend(meanwhile):
        """Returns a function that lends a book. `meanwhile` runs between its read and its write."""

        def work(session):
            book = session.scalars(select(Book).where(title)).one()
            meanwhile(session)
            book.loans += 1

        return work

    attempts = []

    def lend_too(session):
        attempts.append(session)
        if len(attempts) == 1:
            run(lend(lambda session: None))

    run(lend(lend_too))
    assert len(attempts) == 2, attempts

    attempts.clear()

    def kill_node(session):
        attempts.append(session)
        if len(attempts) == 1:
            info = session.connection().connection.driver_connection.info
            kill(info.host, info.port)

    run(lend(kill_node))
    assert len(attempts) == 2, attempts

    def close(session):
        assert session.scalars(select(Book.loans).where(title)).one() == 3
        session.delete(session.scalars(select(Author).where(Author.name == "Ursula")).one())

    run(close)
    with Session(engine) as session:
        assert session.scalar(select(func.count()).select_from(Book)) == 0
    print("done")


main()
