"""Runs LangGraph's conformance suite for checkpointers on its saver for PostgreSQL."""

import asyncio
from collections.abc import AsyncIterator

from common import urls
from langgraph.checkpoint.conformance import checkpointer_test, validate
from langgraph.checkpoint.postgres.aio import AsyncPostgresSaver

# The suite leaves out the tests of optional methods that the saver does not have.
TESTS = 66


@checkpointer_test(name="AsyncPostgresSaver on Duet")
async def checkpointer() -> AsyncIterator[AsyncPostgresSaver]:
    async with AsyncPostgresSaver.from_conn_string(urls()[0]) as saver:
        await saver.setup()
        yield saver


report = asyncio.run(validate(checkpointer))
report.print_report()
passed = sum(result.tests_passed for result in report.results.values())
assert report.passed_all(), report
assert passed == TESTS, f"{passed} tests passed instead of {TESTS}"
