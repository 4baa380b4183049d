"""Kills a node in the middle of an answer whose tokens are in memory."""

import asyncio
from contextlib import aclosing

import pytest

from duetdb import AsyncClient, RetryLater
from harness import ASK, PASSWORD, REPLY, URLS, WAIT, answers, fault, shown, urls_from

# No piece of one attempt is in the other, so a mixture is a prefix of neither.
ABANDONED = [f"a{n} " for n in range(4)]
FINAL = [f"b{n} " for n in range(12)]


class Answer:
    """A model that yields what the test gives it, and a reader that checks all that it shows."""

    def __init__(self, states):
        self.pieces = asyncio.Queue()
        self._states = states
        self._text = ""
        self._has_changed = asyncio.Condition()

    async def handle(self, job):
        async def model():
            while (piece := await self.pieces.get()) is not None:
                if isinstance(piece, Exception):
                    raise piece
                yield piece

        job.write(REPLY, [await job.stream(model(), "tokens")])

    async def read(self):
        async for rows in self._states:
            text = shown(rows)
            assert "".join(ABANDONED).startswith(text) or "".join(FINAL).startswith(text)
            async with self._has_changed:
                self._text = text
                self._has_changed.notify_all()

    async def show(self, pieces, start, end):
        """Yields these pieces, each when the reader shows all earlier ones."""
        for at in range(start, end):
            self.pieces.put_nowait(pieces[at])
            await self.until("".join(pieces[: at + 1]))

    async def until(self, text):
        async with self._has_changed:
            await self._has_changed.wait_for(lambda: self._text == text)


@pytest.mark.parametrize("victim", ["worker", "reader", "leader"])
def test_a_killed_node_leaves_the_final_text(root, alice, ns, victim):
    leader = fault("leader")
    nodes = {"leader": leader, "worker": (leader + 1) % 3, "reader": (leader + 2) % 3}
    killed = []

    def as_alice(urls):
        return AsyncClient(urls, user="alice", password=PASSWORD, namespace=ns)

    async def stream(answer):
        await answer.show(ABANDONED, 0, len(ABANDONED))
        answer.pieces.put_nowait(RetryLater(0))
        await answer.show(FINAL, 0, 4)
        # One piece is on its way at the kill, and one arrives before the cluster has recovered.
        answer.pieces.put_nowait(FINAL[4])
        killed.append(await asyncio.to_thread(fault, f"kill {nodes[victim]}"))
        answer.pieces.put_nowait(FINAL[5])
        await answer.show(FINAL, 6, len(FINAL) - 1)
        answer.pieces.put_nowait(FINAL[-1])
        answer.pieces.put_nowait(None)
        await answer.until("".join(FINAL))

    async def main():
        async with (
            asyncio.timeout(WAIT),
            AsyncClient(urls_from(nodes["worker"]), namespace=ns) as db,
            as_alice(urls_from(nodes["reader"])) as reader,
            aclosing(reader.live("tokens")) as states,
            asyncio.TaskGroup() as tasks,
        ):
            assert await anext(states) == []
            await reader.sql(ASK, ["a"])
            answer = Answer(states)
            reading = tasks.create_task(answer.read())
            worker = db.worker("questions", "agent", answer.handle, concurrency=1, lease_seconds=60)
            working = tasks.create_task(worker.run_until_idle(signals=False))
            await stream(answer)
            await working
            await answer.until("".join(FINAL))
            reading.cancel()

    async def read_on_the_restarted_node():
        async with (
            asyncio.timeout(WAIT),
            as_alice(URLS[nodes[victim]]) as reader,
            aclosing(reader.live("tokens")) as states,
        ):
            while (text := shown(await anext(states))) != "".join(FINAL):
                assert "".join(ABANDONED).startswith(text) or "".join(FINAL).startswith(text)

    try:
        asyncio.run(main())
    finally:
        for node in killed:
            fault(f"start {node}")
    assert answers(alice) == ["".join(FINAL)]
    asyncio.run(read_on_the_restarted_node())
