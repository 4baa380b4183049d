"""Each test runs with both clients."""

from helpers import Awaited, dead_letters, one_attempt

from duetdb import text_of
from harness import ASK, REPLY, answers


def test_a_stream_of_chunks_fails_at_a_timeout_or_an_error(root, alice, ns, work):
    ends = {
        "error": [{"type": "error", "errorText": "overloaded"}],
        "timeout": [{"type": "abort", "reason": "The agent run timed out."}],
        "failed": [{"type": "finish", "finishReason": "error"}],
        "mixed": ["a string"],
        "aborted": [{"type": "abort"}],
        "unfinished": [],
    }

    async def each_of(chunks):
        for chunk in chunks:
            yield chunk

    async def answer(job):
        delta = {"type": "text-delta", "id": "t", "delta": job.key}
        chunks = [{"type": "text-start", "id": "t"}, delta, *ends[job.key]]
        source = chunks if isinstance(job, Awaited) else each_of(chunks)
        job.write(REPLY, [text_of(await job.stream(source, "tokens"))])

    one_attempt(root, ns)
    alice.batch((ASK, [key]) for key in ends)
    work(answer)
    assert answers(alice) == ["aborted", "unfinished"]
    assert sorted(dead_letters(root)) == ["error", "failed", "mixed", "timeout"]
