"""Each test runs with both clients."""

import os
import socket

from opentelemetry import trace
from opentelemetry.trace import SpanKind, StatusCode

from duetdb import Reject, RetryLater
from harness import ASK, traceparent


def test_a_trace_leads_from_a_write_to_its_job_and_steps(alice, root, ns, finish, spans):
    root.sql(f"CREATE TOPIC {ns}.log; ALTER TOPIC {ns}.log ADD SOURCE todos ON INSERT")
    add = "INSERT INTO todos (title) VALUES ($1)"
    seen = []

    async def answer(job):
        def plan():
            seen.append(traceparent(trace.get_current_span()))
            job.write(add, ["of the step"])

        seen.append((job.traceparent, traceparent(trace.get_current_span())))
        await job.step("plan", plan)
        if job.attempt == 1:
            raise ValueError("once")
        job.write(add, ["of the job"])

    with trace.get_tracer("app").start_as_current_span("ask") as app:
        alice.sql(ASK, ["a"])
    finish(answer)

    first, second = spans(f"process {ns}.questions")
    [step] = spans("step plan")
    for attempt, job in enumerate([first, second], 1):
        assert (job.kind, job.instrumentation_scope.name) == (SpanKind.CONSUMER, "duetdb")
        assert job.context.trace_id == app.context.trace_id
        assert job.parent.span_id == app.context.span_id
        assert [link.context.span_id for link in job.links] == [app.context.span_id]
        assert {name: value for name, value in job.attributes.items() if name != "error.type"} == {
            "messaging.system": "duet",
            "messaging.operation.name": "process",
            "messaging.operation.type": "process",
            "messaging.destination.name": f"{ns}.questions",
            "messaging.consumer.group.name": "agent",
            "messaging.destination.partition.id": "0",
            "messaging.message.id": "0:0",
            "messaging.client.id": f"{socket.gethostname()[:60]}:{os.getpid()}",
            "duet.attempt": attempt,
        }
    assert (step.kind, step.parent) == (SpanKind.INTERNAL, first.context)
    assert step.attributes == {"duet.step.name": "plan"}
    asked = traceparent(app)
    assert seen == [(asked, traceparent(first)), traceparent(step), (asked, traceparent(second))]

    carried = {}
    log = root.worker("log", "g", lambda job: carried.update({job.row["title"]: job.traceparent}))
    log.run_until_idle()
    assert carried == {"of the step": traceparent(step), "of the job": traceparent(second)}


def test_a_failure_marks_the_span_of_a_job_and_a_wait_does_not(alice, ns, work, spans):
    def tool():
        raise Reject("a secret")

    async def answer(job):
        if job.key == "fails":
            await job.step("tool", tool)
        if job.key == "later":
            raise RetryLater(3600)
        await job.wait_for("approval")

    alice.batch([(ASK, [body]) for body in ["fails", "waits", "later"]])
    work(answer)

    jobs = sorted(
        spans(f"process {ns}.questions"), key=lambda span: span.attributes["messaging.message.id"]
    )
    outcomes = [
        (span.status.status_code, span.attributes.get("error.type"))
        for span in [*spans("step tool"), *jobs]
    ]
    assert outcomes == [(StatusCode.ERROR, "Reject")] * 2 + [(StatusCode.UNSET, None)] * 2
    assert [job.parent for job in jobs] == [None] * 3
    assert not any("secret" in span.to_json() for span in [*spans("step tool"), *jobs])
