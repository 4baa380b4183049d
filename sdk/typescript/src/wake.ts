// Runs a worker for each wake-up that the leader sends to a serverless function.

import type { Api } from "./api.js";
import { describe, tried } from "./failure.js";
import { checkHandler, type Handler } from "./handler.js";
import { checked, either, NUMBER, TEXT, TEXTS } from "./options.js";
import { isWorkerd, notify } from "./platform.js";
import { after, chunks, now } from "./waiting.js";
import { isSigned, keyOf } from "./webhook.js";
import { withDefaults, Worker, WORKER_OPTIONS, type WorkerOptions } from "./worker.js";

export interface WakeOptions extends WorkerOptions {
  /** The `wake_secret` of the group, or several secrets while it is replaced. */
  secret: string | readonly string[];
  /** The longest time of one wake-up. Keep it below the limit of the platform. Default: 25. */
  maxSeconds?: number;
  /** The time in which the last steps can finish. Default: a third of `maxSeconds`. */
  graceSeconds?: number;
}

/**
 * Responds to a wake-up when its work has ended. If `context` has a method `waitUntil`, it responds
 * at once, and passes the work to that method.
 */
export type WakeHandler = (request: Request, context?: object) => Promise<Response>;

interface Context {
  waitUntil?: (work: Promise<unknown>) => void;
}

interface WakeUp {
  type: string;
  data?: { topic: string; group: string };
}

const OPTIONS = { ...WORKER_OPTIONS, secret: either(TEXT, TEXTS), maxSeconds: NUMBER };
/** A larger body is refused with 413, and a slower one with 400. */
const BODY_MAX_BYTES = 16 * 1024;
const BODY_MAX_SECONDS = 5;
/** The end of a wake-up is kept for returning its jobs, but at most a quarter of its time. */
const RETURN_SECONDS = 2;

export function wakeHandler<R>(
  api: Api,
  topic: string,
  group: string,
  handler: Handler<R>,
  given: WakeOptions,
): WakeHandler {
  checkHandler(handler);
  const { secret = [], maxSeconds = 25, ...rest } = checked(given, OPTIONS);
  const keys = [secret].flat().map(keyOf);
  if (keys.length === 0) throw new TypeError("no secret: pass the wake_secret of the group");
  if (!(maxSeconds > 0 && maxSeconds < Infinity)) {
    throw new RangeError(`maxSeconds must be positive and finite, not ${maxSeconds}`);
  }
  const options = withDefaults({ graceSeconds: maxSeconds / 3, stopBetweenSteps: true, ...rest });
  const returnSeconds = Math.min(RETURN_SECONDS, maxSeconds / 4);
  const workSeconds = maxSeconds - returnSeconds;
  if (options.graceSeconds >= workSeconds) {
    throw new RangeError(`graceSeconds must be less than ${workSeconds}; or raise maxSeconds`);
  }

  async function work(seconds: number): Promise<Response> {
    try {
      const worker = new Worker(isWorkerd() ? api.fork() : api, topic, group, handler, options);
      await Worker.runFor(worker, seconds, returnSeconds);
      return new Response(null, { status: 200 });
    } catch (error) {
      notify(() => options.onError(`cannot consume ${topic}:`, error));
      return new Response(describe(error), { status: 500 });
    }
  }

  return async (request, context?: Context) => {
    const end = now() + workSeconds;
    if (request.method !== "POST") {
      return new Response("a wake-up is a POST", { status: 405, headers: { Allow: "POST" } });
    }
    const body = await readBody(request, Math.min(BODY_MAX_SECONDS, workSeconds));
    if (body instanceof Response) return body;
    if (!(await isSigned(request.headers, body, keys))) {
      return new Response("the signature is missing, wrong or too old", { status: 401 });
    }
    const text = await body.text();
    const { type, data } = tried(() => JSON.parse(text) as WakeUp | null) ?? {};
    if (type !== "duet.wake" || data?.topic !== topic || data.group !== group) {
      return new Response(`this handler serves the group ${group} of ${topic}`, { status: 400 });
    }
    const working = work(end - now());
    if (typeof context?.waitUntil !== "function") return working;
    context.waitUntil(working);
    return new Response(null, { status: 202 });
  };
}

/** Returns the body of a request, or the response that refuses it. */
async function readBody(request: Request, seconds: number): Promise<Blob | Response> {
  const late = new AbortController();
  const cancel = after(seconds, () => late.abort());
  const parts = [];
  let bytes = 0;
  try {
    for await (const chunk of chunks(request, seconds, late.signal)) {
      if ((bytes += chunk.length) > BODY_MAX_BYTES) {
        return new Response(`the body has more than ${BODY_MAX_BYTES} bytes`, { status: 413 });
      }
      parts.push(chunk);
    }
    return new Blob(parts);
  } catch {
    return new Response("the body is incomplete, or was already read", { status: 400 });
  } finally {
    cancel();
  }
}
