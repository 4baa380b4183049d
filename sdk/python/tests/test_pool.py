"""The connections that a client keeps for its requests."""

import asyncio

import httpx
import pytest

from duetdb._pool import Pool


def test_a_connection_is_reused_until_its_node_closes_one():
    clients = []

    async def respond(request):
        await asyncio.sleep(0)
        return httpx.Response(200, headers={"connection": request.url.path[1:]})

    def new_client():
        clients.append(httpx.AsyncClient(transport=httpx.MockTransport(respond)))
        return clients[-1]

    async def test():
        pool = Pool(new_client)

        async def send(connection):
            await pool.send(httpx.Request("GET", f"http://node/{connection}"))

        for _ in range(2):
            await asyncio.gather(*(send("keep-alive") for _ in range(3)))
        assert [client.is_closed for client in clients] == [False] * 3
        await send("close")
        await send("keep-alive")
        assert sorted(client.is_closed for client in clients) == [False, True, True]
        await pool.close()
        assert all(client.is_closed for client in clients)
        with pytest.raises(RuntimeError, match="closed"):
            await send("keep-alive")

    asyncio.run(test())
