// Calls the handler of a worker, and makes sure that its work has run.

import { checkedSize } from "./children.js";
import { Job } from "./job.js";
import type { Lease } from "./lease.js";
import { typeName } from "./options.js";
import { resultJson } from "./results.js";
import type { Sender } from "./sender.js";
import { strictJson } from "./values.js";
import { abortable, after } from "./waiting.js";
import { Writes } from "./writes.js";

export type Handler<R> = (job: Job<R>) => unknown;

/** Throws a TypeError for a value whose body would not run in a call. */
export function checkHandler(handler: unknown): void {
  const isFunction = typeof handler === "function";
  const isClass = isFunction && /^class[\s{]/.test(Function.prototype.toString.call(handler));
  const type = isClass ? "class" : typeName(handler);
  if (isFunction && !isClass && !type.includes("Generator")) return;
  throw new TypeError(`the handler must be a plain or an async function, but its type is ${type}`);
}

/**
 * Throws a TypeError if the handler has returned its work instead of doing it. Other results are
 * ignored, because an arrow function returns the value of its last call by accident.
 */
function checkResult(result: unknown, writes: Writes): void {
  const isGenerator = /^(Async)?Generator$/.test(typeName(result)) && !writes.streamed.has(result);
  if (isGenerator || (typeof result === "function" && writes.isEmpty)) {
    const type = isGenerator ? "generator" : "function";
    throw new TypeError(`the handler has returned a ${type}, which nothing runs; run it instead`);
  }
}

/** Returns the JSON of a child's result, as a step would store it. */
function childResult(lease: Lease, result: unknown): string {
  const subject = "the result of the child";
  try {
    return resultJson(result, checkedSize(strictJson(result, subject), subject), 0);
  } catch (error) {
    lease.rejecting.add(error as Error);
    throw error;
  }
}

/** Returns the writes of a handler. After its timeout or `outOfTime`, it does not wait for it. */
export async function handle<R>(
  lease: Lease,
  sender: Sender,
  handler: Handler<R>,
  timeoutSeconds: number,
  outOfTime: AbortSignal,
): Promise<Writes> {
  const writes = new Writes();
  const job = Job.decode<R>(lease, writes, sender);
  const run = async (): Promise<void> => {
    try {
      const result = await lease.span.run(() => Job.run(job, handler));
      if (job.parent) writes.result = childResult(lease, result);
      else checkResult(result, writes);
    } finally {
      writes.isClosed = true;
    }
  };
  const late = new AbortController();
  const cancel = after(timeoutSeconds, () => {
    const message = `the handler has timed out after ${timeoutSeconds} s`;
    late.abort(Object.assign(new Error(message), { name: "TimeoutError" }));
    lease.cancel(late.signal.reason);
  });
  try {
    await abortable(abortable(run(), late.signal), outOfTime);
    return writes;
  } finally {
    cancel();
  }
}
