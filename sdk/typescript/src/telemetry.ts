// Reaches the OpenTelemetry of the program, if it has one. None of its failures gets any further.
//
// An import of an optional package would need top-level await, and some bundlers warn of it. So
// this uses the global object through which all copies of `@opentelemetry/api` 1.x work together.

import { tried } from "./failure.js";

/** The ids of a span. */
export interface SpanContext {
  traceId: string;
  spanId: string;
  traceFlags: number;
  isRemote?: boolean;
}

export interface Span {
  spanContext(): SpanContext;
  setAttribute(name: string, value: string): unknown;
  setStatus(status: { code: number }): unknown;
  end(): void;
}

export interface SpanOptions {
  kind: number;
  attributes: Record<string, string | number>;
  links?: { context: SpanContext }[];
}

type Parent = Pick<Span, "spanContext">;

interface Context {
  getValue(key: symbol): unknown;
  setValue(key: symbol, value: unknown): Context;
  deleteValue(key: symbol): Context;
}

interface Tracer {
  startSpan(name: string, options: SpanOptions, context: Context): Span;
}

interface Registered {
  trace?: { getTracer(name: string): Tracer };
  context?: { active(): Context; with(context: Context, work: () => void): void };
}

const API = Symbol.for("opentelemetry.js.api.1");
const SPAN = Symbol.for("OpenTelemetry Context Key SPAN");
const TRACEPARENT = /^00-(?!0{32})([\da-f]{32})-(?!0{16})([\da-f]{16})-([\da-f]{2})$/;

function registered(): Registered | undefined {
  return (globalThis as { [API]?: Registered })[API];
}

/** Returns the W3C header of a span, unless its ids are invalid. */
export function traceparentOf(span: Parent | undefined): string | undefined {
  return tried(() => {
    if (!span) return undefined;
    const { traceId, spanId, traceFlags } = span.spanContext();
    const header = `00-${traceId}-${spanId}-${traceFlags.toString(16).padStart(2, "0")}`;
    return TRACEPARENT.test(header) ? header : undefined;
  });
}

/** Returns the W3C header of the active span. Call it before any `await`, which can lose that. */
export function activeTraceparent(): string | undefined {
  return traceparentOf(tried(() => registered()?.context?.active().getValue(SPAN) as Parent));
}

/** Returns the span of another process that a W3C header names. */
export function remoteSpan(traceparent: string | undefined): Parent | undefined {
  const [, traceId, spanId, flags] = TRACEPARENT.exec(traceparent ?? "") ?? [];
  if (!traceId || !spanId || !flags) return undefined;
  const context = { traceId, spanId, traceFlags: parseInt(flags, 16), isRemote: true };
  return { spanContext: () => context };
}

/** Returns true if the program has set a tracer provider. */
export function hasProvider(): boolean {
  return registered()?.trace !== undefined;
}

/** Starts a child of `parent`, or without one a root span. */
export function startSpan(name: string, options: SpanOptions, parent?: Parent): Span | undefined {
  return tried(() =>
    registered()?.trace?.getTracer("duetdb").startSpan(name, options, contextWith(parent)),
  );
}

/** Calls `work` once, with this span as the active one, or with none. */
export function withSpan<T>(span: Span | undefined, work: () => T): T {
  const manager = registered()?.context;
  if (!manager) return work();
  let outcome: { value: T } | { error: unknown } | undefined;
  const call = (): void => {
    try {
      outcome = { value: work() };
    } catch (error) {
      outcome = { error };
    }
  };
  tried(() => manager.with(contextWith(span), call));
  if (!outcome) return work();
  if ("error" in outcome) throw outcome.error;
  return outcome.value;
}

function contextWith(span: Parent | undefined): Context {
  // A program can have a provider without a context manager.
  const active = registered()?.context?.active() ?? contextOf(new Map());
  return span ? active.setValue(SPAN, span) : active.deleteValue(SPAN);
}

function contextOf(values: Map<symbol, unknown>): Context {
  return {
    getValue: (key) => values.get(key),
    setValue: (key, value) => contextOf(new Map(values).set(key, value)),
    deleteValue: (key) => contextOf(new Map(values).set(key, undefined)),
  };
}
