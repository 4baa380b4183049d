// The spans of jobs and steps, by OpenTelemetry's conventions for messaging.

import { tried } from "./failure.js";
import {
  hasProvider,
  remoteSpan,
  startSpan,
  traceparentOf,
  withSpan,
  type Span,
} from "./telemetry.js";

/** The values of OpenTelemetry's `SpanKind` and `SpanStatusCode`. */
const [INTERNAL, CONSUMER, ERROR] = [0, 4, 2];

/** The fields of a message that a span may show. Its user, key and payload are not among them. */
interface Traced {
  topic_id: string;
  partition_id: number;
  offset: number;
  deliveries: number;
  traceparent?: string | null;
}

/** The span of a job or a step. Without a tracer provider it does nothing. */
export class WorkSpan {
  static readonly NONE = new WorkSpan(undefined);
  /** The header for the requests of this work. */
  readonly traceparent: string | undefined;

  private constructor(private readonly span: Span | undefined) {
    this.traceparent = traceparentOf(span);
  }

  /** Starts the span of one run of a handler, in the trace of its message. */
  static ofJob(message: Traced, group: string, worker: string | undefined): WorkSpan {
    if (!hasProvider()) return WorkSpan.NONE;
    const { topic_id: topic, partition_id: partition, offset } = message;
    const attributes = {
      "messaging.system": "duet",
      "messaging.operation.name": "process",
      "messaging.operation.type": "process",
      "messaging.destination.name": topic,
      "messaging.consumer.group.name": group,
      "messaging.destination.partition.id": String(partition),
      "messaging.message.id": `${partition}:${offset}`,
      ...(worker !== undefined && { "messaging.client.id": worker }),
      "duet.attempt": message.deliveries,
    };
    const parent = remoteSpan(message.traceparent ?? undefined);
    const links = parent ? [{ context: parent.spanContext() }] : [];
    const options = { kind: CONSUMER, attributes, links };
    return new WorkSpan(startSpan(`process ${topic}`, options, parent));
  }

  /** Starts the span of a step of this job. */
  step(name: string): WorkSpan {
    if (!this.span) return WorkSpan.NONE;
    const options = { kind: INTERNAL, attributes: { "duet.step.name": name } };
    return new WorkSpan(startSpan(`step ${name}`, options, this.span));
  }

  /** Calls `work` with this span as the active one. */
  run<T>(work: () => T): T {
    return this.span ? withSpan(this.span, work) : work();
  }

  /** Marks the work as failed. The text of the error stays out, because it can quote a row. */
  fail(error: unknown): void {
    tried(() => this.span?.setAttribute("error.type", tried(() => typeOf(error)) || "_OTHER"));
    tried(() => this.span?.setStatus({ code: ERROR }));
  }

  end(): void {
    tried(() => this.span?.end());
  }
}

function typeOf(error: unknown): string | undefined {
  if (!(error instanceof Error)) return undefined;
  // A subclass inherits the name "Error" unless it sets its own.
  return error.name === "Error" ? error.constructor.name : error.name;
}
