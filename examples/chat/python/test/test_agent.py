"""Tests the agent against a real node, with the echo as its model."""

from collections.abc import Awaitable, Callable

import pytest
from agent.agent import agent
from agent.echo import echo

from duetdb import AsyncClient, PermissionDenied

pytestmark = pytest.mark.anyio
Account = Callable[[str, str], Awaitable[AsyncClient]]

# Users can run only the statements of the allow list.
ASK = """INSERT INTO chat.messages (chat_id, author, body, attachment)
         VALUES ('chat', 'user', $1, NULL) RETURNING id"""
CHAT = "SELECT * FROM chat.messages WHERE chat_id = 'chat' ORDER BY id"
TODOS = "SELECT * FROM chat.todos"


async def test_the_tool_runs_once_the_user_has_approved_it(account: Account) -> None:
    alice, service = await account("alice", "user"), await account("tester", "service")

    await alice.sql(ASK, ["todo: Buy milk"])
    await service.worker("chat.questions", "agent", agent(echo)).run_until_idle()
    [_, answer] = await alice.sql(CHAT)
    [call] = [part for part in answer["ui_message"]["parts"] if "approval" in part]
    assert call["state"] == "approval-requested"
    assert await service.sql(TODOS, as_user="alice") == []

    name = f"approval:{call['approval']['id']}"
    await alice.signal("chat.questions", "chat", name, {"approved": True}, user="alice")
    await service.worker("chat.questions", "agent", agent(echo)).run_until_idle()
    [_, answer] = await alice.sql(CHAT)
    assert answer["body"] == "It is on your list."
    assert len(await service.sql(TODOS, as_user="alice")) == 1


async def test_users_can_run_no_other_statements(account: Account) -> None:
    alice = await account("alice", "user")
    with pytest.raises(PermissionDenied) as refused:
        await alice.sql(TODOS)
    assert refused.value.reason == "NOT_LISTED"
