//! The spans of jobs and steps, in OpenTelemetry's own exporter for tests.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use client::{Failure, Job};
use cluster_tests::wait;
use opentelemetry::trace::{FutureExt, SpanContext, SpanKind, Status, TraceContextExt, Tracer};
use opentelemetry::{Context, global};
use opentelemetry_sdk::trace::{InMemorySpanExporter, SdkTracerProvider, SpanData};
use serde_json::{Value, json};

use super::{App, REPLY, WAIT_MAX, id, reply, start};

/// All tests of a process share the global provider.
pub(super) static EXPORTER: LazyLock<InMemorySpanExporter> = LazyLock::new(|| {
    let exporter = InMemorySpanExporter::default();
    let provider = SdkTracerProvider::builder().with_simple_exporter(exporter.clone());
    global::set_tracer_provider(provider.build());
    exporter
});

/// Inserts a question inside the first span of a new trace, and returns that span.
async fn ask_in_a_span(app: &App, id: &str) -> SpanContext {
    LazyLock::force(&EXPORTER);
    let context = Context::new().with_span(global::tracer("app").start("ask"));
    let sql = format!("EXECUTE AS USER 'alice' (INSERT INTO app.questions (id) VALUES ('{id}'))");
    let client = app.cluster.client();
    client.sql(sql).with_context(context.clone()).await.unwrap();
    context.span().span_context().clone()
}

/// Returns the finished spans of this name in the trace of `ask`, in the order of their starts.
fn spans(ask: &SpanContext, name: &str) -> Vec<SpanData> {
    let mut spans = EXPORTER.get_finished_spans().unwrap();
    spans.retain(|span| span.span_context.trace_id() == ask.trace_id() && span.name == name);
    spans.sort_by_key(|span| span.start_time);
    spans
}

fn attributes(span: &SpanData) -> Value {
    let pairs = span.attributes.iter();
    let texts = pairs.map(|pair| (pair.key.as_str(), pair.value.to_string()));
    json!(texts.collect::<BTreeMap<_, _>>())
}

fn traceparent(span: &SpanContext) -> String {
    format!("00-{}-{}-01", span.trace_id(), span.span_id())
}

#[tokio::test]
async fn a_trace_leads_from_a_write_to_its_job_and_steps() {
    static HAS_RUN: AtomicBool = AtomicBool::new(false);
    let app = App::start(1).await;
    let topic = "CREATE TOPIC app.out; ALTER TOPIC app.out ADD SOURCE app.answers ON INSERT";
    app.root.ok(topic).await;
    let ask = ask_in_a_span(&app, "a").await;
    let handler = async |job: Job| {
        let plan = async {
            reply(&job);
            Ok(())
        };
        job.step("plan", plan).await?;
        if !HAS_RUN.swap(true, Ordering::Relaxed) {
            return Err(Failure::RetryLater(Duration::ZERO));
        }
        job.write(REPLY, vec![json!(job.traceparent)]);
        Ok(())
    };
    let (_stop, _running) = start(app.worker(|_| {}), handler);
    let both = async || Some(spans(&ask, "process app.asked")).filter(|runs| runs.len() == 2);
    let runs = wait::until("both runs have ended", WAIT_MAX, both).await;

    for run in &runs {
        assert_eq!(run.parent_span_id, ask.span_id());
        assert_eq!(run.links[0].span_context.span_id(), ask.span_id());
        assert_eq!(run.span_kind, SpanKind::Consumer);
        assert_eq!(run.status, Status::Unset);
        assert_eq!(run.instrumentation_scope.name(), "duetdb");
    }
    let expected = json!({
        "messaging.system": "duet",
        "messaging.operation.name": "process",
        "messaging.operation.type": "process",
        "messaging.destination.name": "app.asked",
        "messaging.consumer.group.name": "agent",
        "messaging.destination.partition.id": "0",
        "messaging.message.id": "0:0",
        "messaging.client.id": app.root.cells("SELECT worker FROM system.deliveries").await[0][0],
        "duet.attempt": "1",
    });
    assert_eq!(attributes(&runs[0]), expected);

    let steps = spans(&ask, "step plan");
    assert_eq!(steps.len(), 1, "the stored step has a second span");
    assert_eq!(steps[0].parent_span_id, runs[0].span_context.span_id());
    assert_eq!(steps[0].span_kind, SpanKind::Internal);
    assert_eq!(attributes(&steps[0]), json!({"duet.step.name": "plan"}));

    let request = json!({
        "topic_id": "app.out", "start": "Earliest", "timeout_seconds": 0, "payload_format": "json",
    });
    let consumed = app.root.consume(request).await;
    let [of_step, of_job] = consumed.messages() else {
        panic!("{consumed:?}");
    };
    assert_eq!(of_step["traceparent"], traceparent(&steps[0].span_context));
    assert_eq!(of_job["traceparent"], traceparent(&runs[1].span_context));
    assert_eq!(of_job["payload"]["body"], traceparent(&ask));
}

#[tokio::test]
async fn a_failure_marks_the_span_of_a_job_and_a_wait_does_not() {
    let app = App::start(1).await;
    let fails = ask_in_a_span(&app, "fails").await;
    let waits = ask_in_a_span(&app, "waits").await;
    let handler = async |job: Job| match id(&job) {
        "fails" => {
            let plan = async { Err::<(), _>(Failure::from("the text of a user")) };
            job.step("plan", plan).await
        }
        // sleep: the job is stored as waiting, and the test does not wait for it.
        _ => Ok(job.sleep(Duration::from_hours(1)).await?),
    };
    app.worker(|_| {}).run_until_idle(handler).await.unwrap();
    for name in ["process app.asked", "step plan"] {
        let failed = spans(&fails, name).pop().expect(name);
        assert_eq!(failed.status, Status::error(""), "{name}");
        assert_eq!(attributes(&failed)["error.type"], "Error", "{name}");
    }
    let waiting = spans(&waits, "process app.asked").pop().unwrap();
    assert_eq!(waiting.status, Status::Unset);
    assert_eq!(attributes(&waiting).get("error.type"), None);
}
