"""Answers the questions of a chat with an `Agent` of pydantic-ai. See docs/pydantic-ai.md."""

from importlib.util import find_spec

if find_spec("pydantic_ai") is None:
    raise ImportError("pydantic-ai is missing; install duetdb with its extra `pydantic-ai`")

from ._agent import chat_agent
from ._answer import Tables
from ._failures import Decline
from ._summary import Summarize
from ._tools import ToolCall, tool_call
from ._usage import Usage

__all__ = ["Decline", "Summarize", "Tables", "ToolCall", "Usage", "chat_agent", "tool_call"]
