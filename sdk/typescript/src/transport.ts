// Sends requests: chooses a node, keeps a valid token, and retries.

import {
  AuthenticationError,
  DuetError,
  fromResponse,
  PermissionDenied,
  Unavailable,
  WriteConflict,
} from "./errors.js";
import { abortable, backoff, chunks, now, pause } from "./waiting.js";

export interface Credentials {
  user?: string;
  password?: string;
  /** An API key or a token, or a function that returns a new token whenever it is called. */
  token?: string | (() => string | Promise<string>);
  /** The result of `login`, with which a page stays logged in without keeping the password. */
  refreshToken?: string;
}

/** A request that is not bound to a node. */
export interface Request {
  path: string;
  /** The body of a POST. */
  body?: object;
  headers?: Record<string, string>;
  /** After which failures it is sent again. A conflict ends an open transaction. */
  repeat?: "always" | "unlessConflict" | "never";
  /** The deadline of one attempt, and the time for retries. Default: the client's. */
  timeoutSeconds?: number;
  retrySeconds?: number;
  signal?: AbortSignal;
  isLogin?: boolean;
}

/** Reads a successful response. If it throws anything but a DuetError, the attempt has failed. */
type Read<T> = (response: Response, silenceSeconds: number) => Promise<T>;

/** The client waits this much longer than the deadline, so that the server's own error arrives. */
const GRACE_SECONDS = 2;
/** `fetch` does not report the progress of an upload, so assume at least this rate. */
const UPLOAD_BYTES_PER_SECOND = 32_768;

/** The preferred node and the token of a client. */
export class Transport {
  /** True once any node has responded. */
  hasConnected = false;
  #node = 0;
  #token: Promise<string> | undefined;
  readonly #credentials: Credentials;

  constructor(
    private readonly urls: string[],
    credentials: Credentials,
    private readonly defaults: { timeoutSeconds: number; retrySeconds: number },
  ) {
    this.#credentials = credentials;
  }

  /** Returns the JSON of a successful response. */
  async json<T>(request: Request): Promise<T> {
    const text = await (await this.blob(request)).text();
    try {
      return JSON.parse(text) as T;
    } catch {
      throw new DuetError(`${request.path} did not respond with JSON; is the URL a Duet node?`);
    }
  }

  /** Returns the body of a successful response. */
  blob(request: Request): Promise<Blob> {
    return this.send(request, async (response, silenceSeconds) => {
      const parts = [];
      for await (const chunk of chunks(response, silenceSeconds, request.signal)) parts.push(chunk);
      return new Blob(parts, { type: response.headers.get("Content-Type") ?? "" });
    });
  }

  /** Returns what `read` makes of the first successful response, or throws the last error. */
  async send<T>(request: Request, read: Read<T>): Promise<T> {
    let [failures, maybeApplied, hasRenewed, giveUpAt] = [0, false, false, Infinity];
    for (;;) {
      const token = request.isLogin ? undefined : this.#validToken();
      const bearer = await abortable(Promise.resolve(token), request.signal).catch((error) => {
        throw error instanceof DuetError ? withOutcome(error, maybeApplied) : error;
      });
      const node = this.#node;
      try {
        return await this.#attempt(this.urls[node] ?? "", request, bearer, read);
      } catch (error) {
        if (!(error instanceof DuetError)) throw error;
        maybeApplied ||= error.maybeApplied;
        if (token && error instanceof AuthenticationError && !hasRenewed) {
          hasRenewed = true;
          if (this.#token === token) this.#token = undefined;
          continue;
        }
        if (error instanceof Unavailable && this.#node === node) {
          this.#node = (node + 1) % this.urls.length;
        }
        failures += 1;
        giveUpAt = Math.min(giveUpAt, now() + (request.retrySeconds ?? this.defaults.retrySeconds));
        const endsPass = failures % this.urls.length === 0;
        // If no node has ever responded, the URLs are probably wrong.
        const isLate = now() >= giveUpAt || (endsPass && !this.hasConnected);
        if (isLate || !mayRepeat(request, error)) {
          // These errors arise before the server looks for an earlier attempt.
          const isEarly = [Unavailable, AuthenticationError, PermissionDenied];
          if (isEarly.some((Class) => error instanceof Class)) error.maybeApplied = maybeApplied;
          throw error;
        }
        if (endsPass) await pause(backoff(failures / this.urls.length - 1), request.signal);
      }
    }
  }

  /** Logs in unless that has happened, and returns the latest refresh token. */
  async login(): Promise<string | undefined> {
    await this.#validToken();
    return this.#credentials.refreshToken;
  }

  async #attempt<T>(
    url: string,
    request: Request,
    token: string | undefined,
    read: Read<T>,
  ): Promise<T> {
    const { path, body, signal } = request;
    const seconds = request.timeoutSeconds ?? this.defaults.timeoutSeconds;
    const headers = newHeaders({ ...request.headers }, token);
    let uploadSeconds = 0;
    if (body instanceof FormData) {
      body.forEach((part) => (uploadSeconds += new Blob([part]).size / UPLOAD_BYTES_PER_SECOND));
    } else {
      // An upload has no such header, so that its deadline begins when the files have arrived.
      headers.set("Duet-Timeout-Ms", String(Math.ceil(seconds * 1000)));
      if (body) headers.set("Content-Type", "application/json");
    }
    const content = body instanceof FormData ? body : body && JSON.stringify(body);
    const attempt = new AbortController();
    const late = (): void => attempt.abort(new Error("timed out"));
    const timer = setTimeout(late, (seconds + uploadSeconds + GRACE_SECONDS) * 1000);
    try {
      const init = {
        method: body ? "POST" : "GET",
        headers,
        body: content,
        signal: attempt.signal,
      };
      const response = await abortable(fetch(url + path, init), signal);
      this.hasConnected = true;
      if (!response.ok) throw await fromResponse(response);
      clearTimeout(timer);
      return await read(response, seconds + GRACE_SECONDS);
    } catch (error) {
      attempt.abort();
      signal?.throwIfAborted();
      throw error instanceof DuetError ? error : noResponse(url, error as Error);
    } finally {
      clearTimeout(timer);
    }
  }

  /** Returns the current token. Concurrent requests share one login and its result. */
  #validToken(): Promise<string> {
    this.#token ??= this.#renew().catch((error: unknown) => {
      this.#token = undefined;
      throw error;
    });
    return this.#token;
  }

  async #renew(): Promise<string> {
    const { token, user, password, refreshToken } = this.#credentials;
    if (token) return typeof token === "string" ? token : token();
    const headers = { Authorization: `Bearer ${refreshToken}` };
    const request = password
      ? { path: "/v1/api/auth/login", body: { user, password } }
      : { path: "/v1/api/auth/refresh", body: {}, headers };
    type Tokens = { access_token: string; refresh_token?: string };
    const tokens = await this.json<Tokens>({ ...request, isLogin: true });
    this.#credentials.refreshToken = tokens.refresh_token ?? refreshToken;
    return tokens.access_token;
  }
}

function newHeaders(fields: Record<string, string>, token: string | undefined): Headers {
  try {
    return new Headers(token ? { ...fields, Authorization: `Bearer ${token}` } : fields);
  } catch {
    // The original error would show the header, which may be the token.
    throw new TypeError("the token or the idempotency key has invalid characters");
  }
}

/** Copies the error of a login, which several requests share, for one of them. */
function withOutcome(error: DuetError, maybeApplied: boolean): DuetError {
  const Class = error.constructor as typeof DuetError;
  return new Class(error.message, error.code, { retryable: error.retryable, maybeApplied });
}

function noResponse(url: string, error: Error): Unavailable {
  // Only Node.js tells whether a connection was made.
  const cause = error.cause as { code?: string; message?: string } | undefined;
  const notSent = ["ECONNREFUSED", "ENOTFOUND", "UND_ERR_CONNECT_TIMEOUT"];
  const maybeApplied = !notSent.includes(cause?.code ?? "");
  const message = `no response from ${url}: ${cause?.message || cause?.code || error.message}`;
  return new Unavailable(message, "NO_RESPONSE", { retryable: true, maybeApplied, cause: error });
}

function mayRepeat({ repeat = "always" }: Request, error: DuetError): boolean {
  if (repeat === "never") return false;
  if (error.maybeApplied) return true;
  if (error instanceof WriteConflict) return repeat === "always";
  // A statement that was too slow would be too slow again.
  return error.retryable && error.code !== "DEADLINE_EXCEEDED";
}
