// The behaviours under "Traces".

import assert from "node:assert/strict";
import { hostname } from "node:os";
import { describe, test } from "node:test";

import { SpanKind, SpanStatusCode } from "@opentelemetry/api";
import { Reject, RetryLater } from "duetdb";

import { collectSpans, inSpan, traceparent } from "../../typescript/test/telemetry.js";
import { ASK, ask, drain, finish, setUp } from "./support.js";

describe("traces", { timeout: 90_000 }, () => {
  test("a_trace_leads_from_a_write_to_its_job_and_steps", async (t) => {
    const { root, alice, ns } = await setUp();
    await root.sql(`CREATE TOPIC ${ns}.log; ALTER TOPIC ${ns}.log ADD SOURCE todos ON INSERT`);
    const [spans, seen, add] = [collectSpans(t), [], "INSERT INTO todos (title) VALUES ($1)"];
    await inSpan("ask", () => alice.sql(ASK, ["a"]));
    await finish(root, ns, async (job) => {
      seen.push([job.traceparent, traceparent()]);
      await job.step("plan", () => {
        seen.push(traceparent());
        job.write(add, ["of the step"]);
      });
      if (job.attempt === 1) throw new RangeError("once");
      job.write(add, ["of the job"]);
    });

    const [[app], jobs, steps] = ["ask", `process ${ns}.questions`, "step plan"].map(spans);
    assert.deepEqual([jobs.length, steps.length], [2, 1]);
    const remote = { ...app.spanContext(), isRemote: true };
    delete remote.traceState;
    jobs.forEach((job, at) => {
      assert.deepEqual([job.kind, job.instrumentationScope.name], [SpanKind.CONSUMER, "duetdb"]);
      assert.equal(job.spanContext().traceId, remote.traceId);
      assert.deepEqual(
        [job.parentSpanContext, ...job.links.map((l) => l.context)],
        [remote, remote],
      );
      assert.deepEqual(job.attributes, {
        "messaging.system": "duet",
        "messaging.operation.name": "process",
        "messaging.operation.type": "process",
        "messaging.destination.name": `${ns}.questions`,
        "messaging.consumer.group.name": "agent",
        "messaging.destination.partition.id": "0",
        "messaging.message.id": "0:0",
        "messaging.client.id": `${hostname().slice(0, 60)}:${process.pid}`,
        "duet.attempt": at + 1,
        ...(at === 0 && { "error.type": "RangeError" }),
      });
    });
    const [{ kind, parentSpanContext, attributes }] = steps;
    assert.deepEqual([kind, parentSpanContext], [SpanKind.INTERNAL, jobs[0].spanContext()]);
    assert.deepEqual(attributes, { "duet.step.name": "plan" });
    const [asked, first, second, step] = [app, ...jobs, ...steps].map((span) => traceparent(span));
    assert.deepEqual(seen, [[asked, first], step, [asked, second]]);

    const carried = {};
    await drain(root, (job) => (carried[job.row.title] = job.traceparent), { topic: "log" });
    assert.deepEqual(carried, { "of the step": step, "of the job": second });
  });

  test("a_failure_marks_the_span_of_a_job_and_a_wait_does_not", async (t) => {
    const { root, alice, ns } = await setUp();
    const spans = collectSpans(t);
    await ask(alice, "fails", "waits", "later");
    await drain(root, async (job) => {
      if (job.key === "fails") await job.step("tool", () => Promise.reject(new Reject("a secret")));
      if (job.key === "later") throw new RetryLater(3600);
      await job.waitFor("approval");
    });

    const id = (span) => span.attributes["messaging.message.id"];
    const jobs = spans(`process ${ns}.questions`).sort((a, b) => id(a).localeCompare(id(b)));
    const outcomes = [...spans("step tool"), ...jobs].map(({ status, attributes, events }) => {
      return [status, attributes["error.type"], events];
    });
    const failed = [{ code: SpanStatusCode.ERROR }, "Reject", []];
    const unset = [{ code: SpanStatusCode.UNSET }, undefined, []];
    assert.deepEqual(outcomes, [failed, failed, unset, unset]);
    assert(jobs.every((job) => job.parentSpanContext === undefined));
  });
});
