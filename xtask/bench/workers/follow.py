"""Measures streamed answers that one process follows with the SDK. See ../README.md."""

import asyncio
import statistics
import sys
import time
from collections import defaultdict
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, aclosing

import httpx
import model
from part import CHECKOUT, WORKERS, Report, Settings, note, reporting, running

from duetdb import AsyncClient, Change, Client

ASK = "INSERT INTO chat.messages (id, chat_id, author, body) VALUES ($1, $2, 'user', $3)"
#: Longest time after the planned end of the answers until all tokens have arrived.
FINISH_SECONDS = 120
#: After a p99 above this, no greater number of answers is tried.
OVERLOAD_MS = 1_000


def create_users(settings: Settings, root: Client, count: int) -> list[str]:
    """Returns the API keys of new users."""
    keys, login = [], {"user": settings.user, "password": settings.password}
    with httpx.Client(base_url=settings.urls[0], timeout=30) as http:
        session = http.post("/v1/api/auth/login", json=login).raise_for_status().json()
        http.headers["Authorization"] = f"Bearer {session['access_token']}"
        for name in (f"user_{count}_{number}" for number in range(count)):
            root.sql(f"CREATE USER {name} ROLE 'user'")
            created = http.post("/v1/api/auth/keys", json={"user": name, "name": "bench"})
            keys.append(created.raise_for_status().json()["key"])
    return keys


async def ask(db: AsyncClient, user: int, times: list[float], tokens: int) -> None:
    for number, at in enumerate(times):
        await asyncio.sleep(at - time.time())
        await db.sql(ASK, [str(number), f"{user}-{number}", f"{tokens} streamed ".ljust(200, "?")])


async def receive(changes: AsyncIterator[Change], tokens: int) -> list[tuple[float, str, str]]:
    """Returns the time, the question and the text of each row, until this number of tokens."""
    rows = []
    while tokens > 0:
        if row := (await anext(changes)).row:
            rows.append((time.time(), row["question"], row["text"]))
            tokens -= row["text"].count(" ")
    return rows


def delays_ms(rows: list[tuple[float, str, str]], start: float, end: float) -> list[float]:
    """Checks a user's tokens, and returns the delays of those that were due between two times."""
    answers, delays = defaultdict(list), []
    for arrived, question, text in rows:
        answers[question] += [(arrived, token) for token in text.split()]
    for tokens in answers.values():
        began_us = int(tokens[0][1])
        for number, (arrived, token) in enumerate(tokens):
            if f"{token} " != model.token(began_us, number):
                raise ValueError(f"token {number} of the answer {began_us} is {token}")
            if start <= (due := began_us / 1e6 + number * model.INTERVAL_SECONDS) < end:
                delays.append((arrived - due) * 1_000)
    return delays


async def measure(settings: Settings, report: Report, keys: list[str]) -> float:
    """Returns the p99 in ms. Each user asks twice, and all have an answer in the second third."""
    length, users = settings.tokens * model.INTERVAL_SECONDS, []
    async with AsyncExitStack() as stack:
        for number, key in enumerate(keys):
            url = settings.urls[number % len(settings.urls)]
            db = await stack.enter_async_context(AsyncClient(url, token=key))
            changes = await stack.enter_async_context(aclosing(db.follow("chat.tokens")))
            while (await anext(changes)).kind != "ready":
                pass
            users.append((db, changes))
        # The token of this answer shows that the worker is ready.
        await db.sql(ASK, ["ready", "ready", "1 streamed ?"])
        async with asyncio.timeout(FINISH_SECONDS):
            await receive(changes, 1)
        note(f"measuring {len(keys)} answers")
        start, before, received = time.time(), time.process_time(), []
        async with asyncio.timeout(3 * length + FINISH_SECONDS), asyncio.TaskGroup() as tasks:
            for number, (db, changes) in enumerate(users):
                # Without the shift, the tokens of all answers could be due at the same moments.
                shift = model.INTERVAL_SECONDS * (number * 7 % 20) / 20
                first = start + length * number / len(users) + shift
                tasks.create_task(ask(db, number, [first, first + length], settings.tokens))
                received.append(tasks.create_task(receive(changes, 2 * settings.tokens)))
        used_ms = (time.process_time() - before) * 1_000
    window = start + length, start + 2 * length
    delays = [ms for rows in received for ms in delays_ms(rows.result(), *window)]
    if len(delays) < 2:
        raise ValueError("the answers began after the measured time; give more --tokens")
    percentiles = statistics.quantiles(delays, n=100, method="inclusive")
    place = "followed by the SDK for Python", f"{len(keys)} answers at once"
    report.add(*place, "delay of a token, p50 ms", percentiles[49])
    report.add(*place, "p99 ms", percentiles[98])
    report.add(*place, "SDK's CPU for an answer, ms", used_ms / (2 * len(keys)))
    return percentiles[98]


def main() -> None:
    with (
        reporting() as (settings, report),
        Client(settings.urls, user=settings.user, password=settings.password) as root,
    ):
        for name in ("schema.sql", "rooms.sql", "limits.sql"):
            root.sql((CHECKOUT / "examples/chat" / name).read_text())
        root.sql(f"CREATE USER worker WITH PASSWORD '{settings.password}' ROLE service")
        login = ",".join(settings.urls), "worker", settings.password
        places = str(2 * max(settings.answers))
        with running(sys.executable, WORKERS / "with_duet.py", *login, places):
            for count in sorted(set(settings.answers)):
                keys = create_users(settings, root, count)
                if asyncio.run(measure(settings, report, keys)) > OVERLOAD_MS:
                    break


main()
