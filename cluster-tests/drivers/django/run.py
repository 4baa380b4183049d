"""Tests Django with a small shop: migrations, models, users and sessions."""

import datetime
import os
import sys
from decimal import Decimal

import django
from django.core.management import call_command

os.environ["DJANGO_SETTINGS_MODULE"] = "settings"
django.setup()

from django.contrib.auth import authenticate  # noqa: E402
from django.contrib.auth.models import Permission, User  # noqa: E402
from django.contrib.sessions.backends.db import SessionStore  # noqa: E402
from django.db import connection, transaction  # noqa: E402
from django.db import IntegrityError, InterfaceError, OperationalError  # noqa: E402
from django.db.models import Count, F, Sum  # noqa: E402
from django.db.models.functions import TruncDay  # noqa: E402
from django.utils import timezone  # noqa: E402

from shop.models import Order, Product, Tag  # noqa: E402

sys.path.append(os.path.join(os.path.dirname(__file__), ".."))
from nodes import kill  # noqa: E402


def run(work):
    """Runs `work` in a transaction. Repeats it after a conflict, or if its node was killed."""
    for _ in range(20):
        try:
            with transaction.atomic():
                return work()
        except (OperationalError, InterfaceError) as error:
            print("again:", str(error).strip(), flush=True)
            # The next attempt connects again, to the first host that responds.
            connection.close()
    raise SystemExit("the transaction never succeeded")


def migrate():
    call_command("migrate", verbosity=0)
    call_command("migrate", "shop", "0001", verbosity=0)
    call_command("migrate", verbosity=0)
    call_command("makemigrations", check=True, dry_run=True)


def update_many():
    """Updates 2,000 objects in one statement, which has a CASE with a branch for each."""
    products = Product.objects.bulk_create(Product(name=f"bulk {n}", price=1) for n in range(2000))
    for n, product in enumerate(products):
        product.stock, product.price, product.details = n, Decimal(n + 1) / 4, {"bulk": n}
    assert Product.objects.bulk_update(products, ["stock", "price", "details"]) == 2000
    stored = Product.objects.filter(name__startswith="bulk").order_by("pk")
    expected = [(product.stock, product.price, product.details) for product in products]
    assert list(stored.values_list("stock", "price", "details")) == expected


def main():
    migrate()
    assert Permission.objects.filter(codename="add_product").count() == 1
    User.objects.create_user("ann", "ann@example.com", "correct horse")
    ann = authenticate(username="ann", password="correct horse")
    assert ann.has_perm("shop.add_product") is False
    assert abs(timezone.now() - ann.date_joined) < datetime.timedelta(minutes=10)
    session = SessionStore()
    session["cart"] = [1, 2]
    session.save()
    assert SessionStore(session.session_key)["cart"] == [1, 2]

    Product.objects.bulk_create(
        Product(name=f"product {n}", price=Decimal(n) / 4, stock=10 * n, details={"n": n})
        for n in range(1, 31)
    )
    first = Product.objects.get(name="product 1")
    first.tags.add(Tag.objects.create(name="cheap"), Tag.objects.create(name="small"))
    assert [tag.name for tag in first.tags.order_by("name")] == ["cheap", "small"]
    assert Product.objects.filter(details__n__gte=29).count() == 2
    assert Product.objects.filter(name__icontains="DUCT 3", tags=None).count() == 2
    for wrong in [
        lambda: Product.objects.create(name="product 1", price=1),
        lambda: Product.objects.create(name="free", price=0),
        lambda: Tag.objects.create(name="CHEAP"),
    ]:
        try:
            with transaction.atomic():
                wrong()
        except IntegrityError:
            continue
        raise SystemExit("a wrong row was accepted")

    # Django reads these rows through a cursor at the server, which is WITH HOLD outside of a
    # transaction.
    def names():
        return [product.name for product in Product.objects.order_by("pk").iterator(chunk_size=7)]

    expected = [f"product {n}" for n in range(1, 31)]
    assert names() == expected, names()
    with transaction.atomic():
        assert names() == expected, names()
    tag, is_new = Tag.objects.get_or_create(name="small")
    assert not is_new and tag.product_set.get() == first

    def order(quantity, meanwhile=lambda: None):
        """Returns a function that places an order. It pauses between its read and its write."""

        def work():
            product = Product.objects.get(pk=first.pk)
            meanwhile()
            product.stock -= quantity
            product.save()
            Order.objects.create(buyer=ann, product=product, quantity=quantity)

        return work

    attempts = []

    def buy_too():
        attempts.append(1)
        if len(attempts) == 1:
            # Django opens a new connection for each thread.
            in_thread(lambda: run(order(1)))

    run(order(2, buy_too))
    assert len(attempts) == 2, attempts

    attempts.clear()

    def kill_node():
        attempts.append(1)
        if len(attempts) == 1:
            kill(connection.connection.info.host, connection.connection.info.port)

    run(order(3, kill_node))
    assert len(attempts) == 2, attempts

    first.refresh_from_db()
    assert first.stock == 4, first.stock
    days = (
        Order.objects.annotate(day=TruncDay("placed"))
        .values("day")
        .annotate(orders=Count("pk"), sold=Sum("quantity"), worth=Sum(F("quantity") * 0.25))
    )
    assert sum(day["sold"] for day in days) == 6, days
    latest = Order.objects.select_related("buyer", "product").order_by("-placed").first()
    assert (latest.buyer.username, latest.quantity) == ("ann", 3)
    ann.delete()
    assert not Order.objects.exists()
    update_many()
    print("done")


def in_thread(work):
    """Runs `work` with another connection."""
    import threading

    failures = []

    def target():
        try:
            work()
        except BaseException as error:
            failures.append(error)
        finally:
            connection.close()

    thread = threading.Thread(target=target)
    thread.start()
    thread.join()
    if failures:
        raise failures[0]


main()
