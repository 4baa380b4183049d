"""A provider of Chat Completions without a socket, whose responses a test decides."""

import inspect
import json
import os

import httpx2
from agent_model import TABLES
from openai import AsyncOpenAI
from pydantic_ai import Agent
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

from duetdb.pydantic_ai import chat_agent

IS_FULL = "DUET_TEST_FULL" in os.environ
PNG = b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR\xfb\xff\xfe"
USAGE = {"model": "served", "inputTokens": 10, "outputTokens": 3}
_TOKENS = {"prompt_tokens": 10, "completion_tokens": 3, "total_tokens": 13}
_HEAD = {"id": "completion", "created": 1, "model": "served"}


class Mock:
    """Responds with the given turns in each answer, of which the last repeats.

    A turn is a text, a list of calls, a message, a Response, or a function of the request that
    returns one. `refuse` can return a Response instead.
    """

    def __init__(self, *turns, refuse=lambda request: None):
        self.requests, self._turns, self._refuse = [], turns or ["Done"], refuse
        http = httpx2.AsyncClient(transport=httpx2.MockTransport(self._respond), trust_env=False)
        client = AsyncOpenAI(
            base_url="http://127.0.0.1/v1", api_key="none", max_retries=0, http_client=http
        )
        self.model = OpenAIChatModel("asked", provider=OpenAIProvider(openai_client=client))

    def handler(self, *tools, **options):
        return chat_agent(Agent(self.model, tools=tools), tables=TABLES, **options)

    @property
    def sent(self):
        """The messages of the latest request as one text."""
        return json.dumps(self.requests[-1]["messages"], ensure_ascii=False)

    async def _respond(self, http_request):
        self.requests.append(request := json.loads(http_request.content))
        if refused := self._refuse(request):
            return refused
        messages = request["messages"]
        questions = [at for at, each in enumerate(messages) if "?" in str(each.get("content"))]
        own = messages[max((at for at in questions if messages[at]["role"] == "user"), default=0) :]
        number = sum(each["role"] == "assistant" for each in own)
        turn = self._turns[min(number, len(self._turns) - 1)]
        turn = turn(request) if inspect.isfunction(turn) else turn
        return turn if isinstance(turn, httpx2.Response) else _response(turn, number, request)


def refusal(status, message="No", headers=None, **fields):
    return httpx2.Response(status, headers=headers, json={"error": {"message": message, **fields}})


def stream(content):
    return httpx2.Response(200, headers={"Content-Type": "text/event-stream"}, content=content)


def event(delta, finish_reason=None, **fields):
    choices = [{"index": 0, "delta": delta, "finish_reason": finish_reason}]
    chunk = _HEAD | {"object": "chat.completion.chunk", "choices": choices} | fields
    return f"data: {json.dumps(chunk)}\n\n".encode()


def _response(turn, number, request):
    fields = (
        turn if isinstance(turn, dict) else {"content" if isinstance(turn, str) else "calls": turn}
    )
    message = {"role": "assistant", **fields}
    for at, (name, given) in enumerate(message.pop("calls", [])):
        function = {"name": name, "arguments": json.dumps(given, separators=(",", ":"))}
        call = {"index": at, "id": f"call_{number}_{at}", "type": "function", "function": function}
        message.setdefault("tool_calls", []).append(call)
    finish = "tool_calls" if "tool_calls" in message else "stop"
    if request.get("stream"):
        return stream(event(message) + event({}, finish, usage=_TOKENS) + b"data: [DONE]\n\n")
    choices = [{"index": 0, "message": message, "finish_reason": finish}]
    body = _HEAD | {"object": "chat.completion", "choices": choices, "usage": _TOKENS}
    return httpx2.Response(200, json=body)
