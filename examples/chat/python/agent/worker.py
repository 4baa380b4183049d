"""The worker. Any number of them can run; each finds the cluster through DUET_URL."""

import asyncio

from duetdb import AsyncClient

from .agent import agent
from .model import language_model


async def main() -> None:
    async with AsyncClient() as db:
        await db.worker("chat.questions", "agent", agent(language_model()), lease_seconds=6).run()


if __name__ == "__main__":
    asyncio.run(main())
