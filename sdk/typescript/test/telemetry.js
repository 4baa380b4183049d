// Sets up OpenTelemetry for the process of a test file.

import { context, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import {
  InMemorySpanExporter,
  SimpleSpanProcessor,
  TracerProvider,
} from "@opentelemetry/sdk-trace";

/** Registers a provider until the test ends. Returns a function that finds spans by name. */
export function collectSpans(t, { manager = new AsyncLocalStorageContextManager(), first } = {}) {
  const exporter = new InMemorySpanExporter();
  const spanProcessors = [first, new SimpleSpanProcessor({ exporter })].filter(Boolean);
  trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors }));
  if (manager) context.setGlobalContextManager(manager.enable());
  t.after(() => [trace.disable(), context.disable()]);
  return (name) => exporter.getFinishedSpans().filter((span) => span.name === name);
}

/** Runs `work` in a span of the application. */
export function inSpan(name, work) {
  return trace.getTracer("app").startActiveSpan(name, (span) => work().finally(() => span.end()));
}

export function traceparent(span = trace.getActiveSpan()) {
  const ids = span?.spanContext();
  return ids && `00-${ids.traceId}-${ids.spanId}-0${ids.traceFlags}`;
}
