"""Tests the sessions of the OpenAI Agents SDK, which uses SQLAlchemy."""

import asyncio

from agents.extensions.memory import SQLAlchemySession
from common import urls

URLS = urls("postgresql+asyncpg")


async def talk(name, url):
    session = SQLAlchemySession.from_url(name, url=url, create_tables=True)
    for turn in range(5):
        await session.add_items([{"role": "user", "content": str(turn)}])
    assert await session.pop_item() == {"role": "user", "content": "4"}
    assert [item["content"] for item in await session.get_items(limit=2)] == ["2", "3"]
    await session.clear_session()
    assert await session.get_items() == []
    await session.engine.dispose()


async def main():
    await talk("first", URLS[0])
    await asyncio.gather(*(talk(f"talk {at}", url) for at, url in enumerate(URLS)))


asyncio.run(main())
