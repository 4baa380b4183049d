// Reads the errors of providers, and decides what they mean for a job and for its user.

import { Reject, RetryLater } from "../errors.js";
import { describe, isA, tried } from "../failure.js";
import { Job } from "../job.js";
import { isRecord } from "../parts.js";

/** Thrown while an agent answers: the user sees this text as the error, and the job is done. */
export class Decline extends Error {
  override name = "Decline";
}

/** A provider's refusal of a prompt, which may accept a smaller or plainer one. */
export interface Refusal {
  isTooLong: boolean;
  status: number;
  /** The provider's own words, which users must not see. */
  text: string;
}

/** The statuses below 500 after which another attempt can succeed. */
const TRANSIENT_STATUSES = [408, 409, 429];
/** The statuses that are about the caller, whatever their text says. */
const CALLER_STATUSES = [401, 402, 403, 429];
const REFUSING_STATUSES = [400, 404, 415, 422];
/** llama.cpp refuses an image with the status 500. */
const NO_VISION = /\b(images?|vision|multi-?modal)\b/i;
/** Providers have no common code for a prompt that exceeds the context. */
const TOO_LONG = [
  /(exceed|greater than|larger than|longer than|overflow|maximum).{0,40}(context(?! deadline)|model.len)/i,
  /context(?! deadline).{0,40}(exceed|overflow|too small)/i,
  /(prompt|input|request|messages?|conversation).{0,12}too.(long|large)/i,
  /(token count|(input|prompt|message|total).?tokens|prompt length|input length).{0,40}(exceed|must be <=)/i,
  /`inputs` tokens|maximum prompt length|exceed.{0,20}token limit|too many (input )?tokens/i,
  /reduce the length of the (messages|prompt)|range of input length/i,
];
/** A 429 costs no attempt, so without this a delay of zero would be a busy loop. */
const PAST_DELAY_SECONDS = 1;
const CAUSES_MAX = 8;

const harmless = new WeakSet<Error>();
const refusals = new WeakMap<object, Refusal>();

/** Marks an error whose own text users may see. */
export function showable(error: Error): Error {
  harmless.add(error);
  return error;
}

export function textForUser(error: unknown): string {
  return harmless.has(error as Error) ? (error as Error).message : "the agent has failed";
}

/** Returns true for an error with which a program decides what becomes of the job. */
export function isVerdict(error: unknown): error is Error {
  return isA(error, RetryLater) || isA(error, Reject) || isA(error, Decline);
}

export function refusalOf(error: unknown): Refusal | undefined {
  return refusals.get(error as object);
}

/** Returns an error and what it wraps, the outermost first. */
export function causesOf(error: unknown): Record<string, unknown>[] {
  const causes = [];
  for (let next = error; isRecord(next) && causes.length < CAUSES_MAX;) {
    causes.push(next);
    next = next.lastError ?? next.cause;
  }
  return causes;
}

/** Returns the error that ends a call of the model. Only its cause has the provider's details. */
export function modelFailure<R>(job: Job<R>, cause: unknown): Error {
  const causes = causesOf(cause);
  const verdict = (causes as unknown[]).find(isVerdict);
  if (verdict) return verdict;
  // A callback of the program can fail with the status of some other server.
  const responses = causes.filter(({ name }) => /^(AI_|Gateway)/.test(String(name)));
  const status = Number(responses.find(({ statusCode }) => statusCode)?.statusCode ?? 0);
  const details = responses.map(({ responseBody, data }) => responseBody ?? data);
  const text = `${describe(cause)} ${tried(() => JSON.stringify(details))}`;
  const seconds = delayOf(responses, text);
  if (status === 429 && seconds !== undefined) return new RetryLater(seconds);

  const isFinal = status >= 400 && status < 500 && !TRANSIENT_STATUSES.includes(status);
  const message =
    status < 400 ? "the model has failed" : `the model's server responded with HTTP ${status}`;
  const error = showable(new (isFinal ? Reject : Error)(message, { cause }));
  if (seconds !== undefined) Job.internals(job).lease.delays.set(error, seconds);
  if (CALLER_STATUSES.includes(status) || (!isFinal && seconds !== undefined)) return error;
  const isTooLong = status === 413 || TOO_LONG.some((pattern) => pattern.test(text));
  // The package of a provider can refuse a file before any request.
  const isUnsupported = responses.some(({ name }) => name === "AI_UnsupportedFunctionalityError");
  if (isTooLong || isUnsupported || REFUSING_STATUSES.includes(status) || NO_VISION.test(text)) {
    refusals.set(error, { isTooLong, status, text });
  }
  return error;
}

/** Returns the seconds after which a provider wants to be asked again, if it has said so. */
function delayOf(responses: Record<string, unknown>[], text: string): number | undefined {
  const headers = responses.map(({ responseHeaders }) => responseHeaders).filter(isRecord);
  const header = (name: string): string | undefined =>
    headers
      .flatMap(Object.entries<unknown>)
      .find(([key]) => key.toLowerCase() === name)?.[1] as string;
  const number = (given?: string): number => (/^\s*\.?\d/.test(given ?? "") ? Number(given) : NaN);
  const after = header("retry-after");
  // `Date.parse` finds a date in almost any text, and takes one without a zone for local time.
  const date = /\d\d:\d\d:\d\d/.test(after ?? "")
    ? after?.replace(/^(\w{3} .* \d{4})$/, "$1 GMT")
    : "";
  const seconds = [
    number(header("retry-after-ms")) / 1000,
    number(after),
    (Date.parse(date ?? "") - Date.now()) / 1000,
    // Gemini has the delay in the `RetryInfo` of its body.
    number(/retryDelay\W+([\d.]+)s/.exec(text)?.[1]),
  ].find(Number.isFinite);
  return seconds === undefined || seconds > 0 ? seconds : PAST_DELAY_SECONDS;
}
