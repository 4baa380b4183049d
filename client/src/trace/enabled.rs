//! Makes spans with OpenTelemetry's global tracer, by its conventions for messaging.

use opentelemetry::trace::{
    FutureExt, Link, SpanBuilder, SpanContext, SpanId, SpanKind, Status, TraceContextExt,
    TraceFlags, TraceId, TraceState, Tracer, WithContext,
};
use opentelemetry::{Context, KeyValue, global};

const TRACER: &str = "duetdb";

/// Returns the `traceparent` of the active span, if there is one.
pub fn traceparent() -> Option<String> {
    let span = Context::current().span().span_context().clone();
    let (trace_id, span_id, flags) = (span.trace_id(), span.span_id(), span.trace_flags());
    span.is_valid()
        .then(|| format!("00-{trace_id}-{span_id}-{:02x}", flags.to_u8()))
}

/// Returns the span that a message's `traceparent` names.
fn remote_span(traceparent: &str) -> Option<SpanContext> {
    let mut fields = traceparent.strip_prefix("00-")?.split('-');
    let trace_id = TraceId::from_hex(fields.next()?).ok()?;
    let span_id = SpanId::from_hex(fields.next()?).ok()?;
    let flags = TraceFlags::new(u8::from_str_radix(fields.next()?, 16).ok()?);
    let state = TraceState::NONE;
    Some(SpanContext::new(trace_id, span_id, flags, true, state))
}

/// A span. It ends when it is dropped, even if a task of the handler still has its [`Scope`].
#[derive(Debug)]
pub struct Span(Context);

impl Span {
    /// Starts the span of one run of a handler.
    pub fn of_job(
        (topic, group, worker): (&str, &str, &str),
        (partition, offset): (u32, u64),
        attempt: u32,
        traceparent: Option<&str>,
    ) -> Span {
        let mut builder = SpanBuilder::from_name(format!("process {topic}"))
            .with_kind(SpanKind::Consumer)
            .with_attributes([
                KeyValue::new("messaging.system", "duet"),
                KeyValue::new("messaging.operation.name", "process"),
                KeyValue::new("messaging.operation.type", "process"),
                KeyValue::new("messaging.destination.name", topic.to_owned()),
                KeyValue::new("messaging.consumer.group.name", group.to_owned()),
                KeyValue::new("messaging.destination.partition.id", partition.to_string()),
                KeyValue::new("messaging.message.id", format!("{partition}:{offset}")),
                KeyValue::new("messaging.client.id", worker.to_owned()),
                KeyValue::new("duet.attempt", i64::from(attempt)),
            ]);
        let mut parent = Context::new();
        if let Some(remote) = traceparent.and_then(remote_span) {
            builder = builder.with_links(vec![Link::with_context(remote.clone())]);
            parent = parent.with_remote_span_context(remote);
        }
        Span::start(builder, &parent)
    }

    fn start(builder: SpanBuilder, parent: &Context) -> Span {
        let span = global::tracer(TRACER).build_with_context(builder, parent);
        Span(Context::current_with_span(span))
    }

    pub fn scope(&self) -> Scope {
        Scope(self.0.clone())
    }

    /// Marks the span as failed. It gets no text, because that of an error can quote a user's data.
    pub fn fail(&self, error_type: &'static str) {
        let span = self.0.span();
        span.set_attribute(KeyValue::new("error.type", error_type));
        span.set_status(Status::error(""));
    }
}

impl Drop for Span {
    fn drop(&mut self) {
        self.0.span().end();
    }
}

/// A handle of a [`Span`] for the work inside it.
#[derive(Debug)]
pub struct Scope(Context);

impl Scope {
    /// Returns a future in which the span is active.
    pub fn run<F: Future>(self, future: F) -> WithContext<F> {
        future.with_context(self.0)
    }

    /// Starts the span of a step, as a child of this span.
    pub fn step(&self, name: &str) -> Span {
        let builder = SpanBuilder::from_name(format!("step {name}"))
            .with_kind(SpanKind::Internal)
            .with_attributes([KeyValue::new("duet.step.name", name.to_owned())]);
        Span::start(builder, &self.0)
    }
}
