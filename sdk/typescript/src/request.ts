// Requests, and the rules by which they are repeated.

import {
  AuthenticationError,
  DuetError,
  hasUnknownOutcome,
  PermissionDenied,
  Unavailable,
  WriteConflict,
} from "./errors.js";
import type { Nodes } from "./nodes.js";
import { NoToken, withOutcome, type Waiter } from "./renewal.js";
import type { User } from "./user.js";
import { backoff, now, pause } from "./waiting.js";

export interface RequestOptions extends Waiter {
  headers?: Record<string, string>;
  /** The W3C header of the span that it is sent for, unless `headers` has one. */
  traceparent?: string;
  /**
   * After which failures it is sent again. A conflict ends an open transaction. `evenIfLate` is
   * for little work, which misses its deadline only if the cluster has a problem.
   */
  repeat?: "always" | "evenIfLate" | "unlessConflict" | "never";
  /** The deadline of one attempt, and the time for retries. Default: the client's. */
  timeoutSeconds?: number;
  retrySeconds?: number;
  /** True if an outage does not count towards `retrySeconds`. */
  outlasts?: boolean;
  /** Counts other requests that have succeeded in a row, which shows that there is no outage. */
  successes?: () => number;
  /** Called after each failed attempt. */
  onFailure?: () => void;
  /** Called with the HTTP status of each response. */
  onStatus?: (status: number) => void;
  /** The error of a first attempt that was part of another request. */
  firstFailure?: DuetError;
  /** Default: the client's current user at each attempt. */
  user?: User;
  isLogin?: boolean;
  /** True if a response that is not a node's is an outage, once any node has answered. */
  isPoll?: boolean;
}

/** A request that is not bound to a node. */
export interface Request extends RequestOptions {
  path: string;
  /** The body of a POST. A string is JSON already. */
  body?: object | string;
  /** Tests whether the JSON of a successful response is a node's. */
  isGenuine?: (body: Record<string, unknown>) => boolean;
}

/** The options of the requests of jobs and subscriptions, which only their signal ends. */
export const LASTING = { isBackground: true, outlasts: true } satisfies RequestOptions;

/** So many failures of a request between successes of others are not caused by an outage. */
const OWN_FAILURES = 3;

/** Returns true if an error is caused by the state of the cluster, and not by its request. */
export function isOutage(error: unknown, { repeat }: RequestOptions = {}): boolean {
  if (!(error instanceof Unavailable)) return false;
  // A statement that was too slow would be too slow again.
  return error.code !== "DEADLINE_EXCEEDED" || hasUnknownOutcome(error) || repeat === "evenIfLate";
}

function mayRepeat(request: RequestOptions, error: DuetError): boolean {
  if (request.repeat === "never") return false;
  if (hasUnknownOutcome(error)) {
    // Otherwise a background job has failed after a part of its work, and would say so again.
    const isOfLogin = error instanceof AuthenticationError || error instanceof PermissionDenied;
    return error.retryable || isOfLogin || error.code === "INTERNAL_ERROR";
  }
  if (error instanceof WriteConflict) return request.repeat !== "unlessConflict";
  return isOutage(error, request);
}

/** Returns the result of the first successful attempt, or throws the last error. */
export async function repeated<T>(
  request: RequestOptions & { retrySeconds: number },
  nodes: Nodes,
  attempt: () => Promise<T>,
): Promise<T> {
  const pass = nodes.all.length;
  let [failures, maybeApplied, giveUpAt] = [0, false, Infinity];
  let [successes, ownFailures] = [request.successes?.() ?? 0, 0];
  for (;;) {
    request.signal?.throwIfAborted();
    try {
      if (failures === 0 && request.firstFailure) throw request.firstFailure;
      return await attempt();
    } catch (error) {
      request.signal?.throwIfAborted();
      if (!(error instanceof DuetError)) throw error;
      maybeApplied ||= error.maybeApplied;
      const lacksToken = error instanceof NoToken;
      failures += lacksToken ? pass : 1;
      const endsPass = lacksToken || failures % pass === 0;
      // If no node has ever responded, the URLs are probably wrong.
      const isHopeless =
        !nodes.hasConnected && (lacksToken ? error.obstacle === "cluster" : endsPass);
      if (lacksToken && (isHopeless || !request.isBackground)) {
        throw withOutcome(error.cause, maybeApplied);
      }
      const earlier = successes;
      successes = request.successes?.() ?? 0;
      if (successes !== earlier) ownFailures = successes > earlier ? ownFailures + 1 : 0;
      const waitsForCluster =
        request.outlasts && isOutage(error, request) && ownFailures < OWN_FAILURES;
      giveUpAt = waitsForCluster ? Infinity : Math.min(giveUpAt, now() + request.retrySeconds);
      request.onFailure?.();
      if (isHopeless || now() >= giveUpAt || !mayRepeat(request, error)) {
        // These errors arise before the server looks for an earlier attempt.
        const isEarly = [Unavailable, AuthenticationError, PermissionDenied];
        if (isEarly.some((Class) => error instanceof Class)) error.maybeApplied = maybeApplied;
        throw error;
      }
      if (endsPass) await pause(backoff(failures / pass - 1), request.signal);
    }
  }
}
