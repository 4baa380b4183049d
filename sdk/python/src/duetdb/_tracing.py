"""Makes the spans of jobs and steps, if the program uses OpenTelemetry.

No failure of OpenTelemetry gets beyond this module.
"""

import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from contextvars import Context, copy_context
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from opentelemetry.trace import Span

_TRACER = "duetdb"


def _is_imported() -> bool:
    # A program that has not imported it has no spans, and need not pay for the import.
    return "opentelemetry.trace" in sys.modules


def active_traceparent() -> str | None:
    """Returns the W3C header of the active span, if there is one."""
    if _is_imported():
        with suppress(Exception):
            from opentelemetry import trace

            ids = trace.get_current_span().get_span_context()
            if ids.is_valid:
                return f"00-{ids.trace_id:032x}-{ids.span_id:016x}-{ids.trace_flags:02x}"
    return None


def untraced() -> Context:
    """Returns the current context without its span, for a task that serves many callers."""
    copy = copy_context()
    if active_traceparent():
        with suppress(Exception):
            from opentelemetry import context, trace

            copy.run(context.attach, trace.set_span_in_context(trace.INVALID_SPAN))
    return copy


class WorkSpan:
    """The span of a job or a step. Without a tracer provider it does nothing."""

    def __init__(self, span: "Span | None" = None) -> None:
        self._span = span

    @staticmethod
    def of_job(message: Mapping[str, Any], group: str, worker: Callable[[], str]) -> "WorkSpan":
        """Starts the span of one run of a handler, in the trace of its message."""
        if _is_imported():
            with suppress(Exception):
                return WorkSpan(_start_job(message, group, worker))
        return WorkSpan()

    def step(self, name: str) -> "WorkSpan":
        """Starts the span of a step of this job."""
        if self._span is not None:
            with suppress(Exception):
                from opentelemetry import trace

                parent, tracer = trace.set_span_in_context(self._span), trace.get_tracer(_TRACER)
                attributes = {"duet.step.name": name}
                return WorkSpan(tracer.start_span(f"step {name}", parent, attributes=attributes))
        return WorkSpan()

    @contextmanager
    def active(self) -> Iterator[None]:
        """Makes this the active span of the current thread or task, until the block ends."""
        token = None
        if self._span is not None:
            with suppress(Exception):
                from opentelemetry import context, trace

                token = context.attach(trace.set_span_in_context(self._span))
        try:
            yield
        finally:
            if token is not None:
                with suppress(Exception):
                    context.detach(token)

    def fail(self, error: type[BaseException]) -> None:
        """Marks the work as failed. The text of the error stays out, because it can quote a row."""
        if self._span is not None:
            with suppress(Exception):
                from opentelemetry import trace

                self._span.set_attribute("error.type", error.__name__)
                self._span.set_status(trace.StatusCode.ERROR)

    def end(self) -> None:
        if self._span is not None:
            with suppress(Exception):
                self._span.end()


def _start_job(message: Mapping[str, Any], group: str, worker: Callable[[], str]) -> "Span | None":
    from opentelemetry import trace

    provider = trace.get_tracer_provider()
    if isinstance(provider, trace.ProxyTracerProvider | trace.NoOpTracerProvider):
        return None

    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

    topic, partition = message["topic_id"], message["partition_id"]
    attributes = {
        "messaging.system": "duet",
        "messaging.operation.name": "process",
        "messaging.operation.type": "process",
        "messaging.destination.name": topic,
        "messaging.consumer.group.name": group,
        "messaging.destination.partition.id": str(partition),
        "messaging.message.id": f"{partition}:{message['offset']}",
        "messaging.client.id": worker(),
        "duet.attempt": message["deliveries"],
    }
    headers = {"traceparent": message.get("traceparent") or ""}
    root = trace.set_span_in_context(trace.INVALID_SPAN)
    parent = TraceContextTextMapPropagator().extract(headers, root)
    ids = trace.get_current_span(parent).get_span_context()
    links = [trace.Link(ids)] if ids.is_valid else []
    tracer = provider.get_tracer(_TRACER)
    return tracer.start_span(f"process {topic}", parent, trace.SpanKind.CONSUMER, attributes, links)
