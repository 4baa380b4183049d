"""The workers for answers and titles.

Any number of these processes can run; each finds the cluster through DUET_URL.
"""

import asyncio
import sys

from duetdb import AsyncClient

from .agent import agent
from .echo import echo
from .model import language_model, title_model
from .titles import titles


async def main() -> None:
    model = language_model()
    if model is echo and "--allow-echo" not in sys.argv:
        sys.exit(
            "no model is configured: set OPENAI_BASE_URL, OPENAI_MODEL and OPENAI_API_KEY, "
            "or use `duet dev`, whose worker echoes without them"
        )
    async with AsyncClient() as db:
        await asyncio.gather(
            db.worker("chat.questions", "agent", agent(model), lease_seconds=6).run(),
            db.worker("chat.titles", "titles", titles(title_model()), timeout_seconds=60).run(),
        )


if __name__ == "__main__":
    asyncio.run(main())
