// Sends requests to the preferred node, with a valid token.

import { AuthenticationError, DuetError, fromResponse, Unavailable } from "./errors.js";
import { Login, type Credentials } from "./login.js";
import { Nodes, type Node } from "./nodes.js";
import { NoToken } from "./renewal.js";
import { repeated, type Request, type RequestOptions } from "./request.js";
import type { User } from "./user.js";
import { abortable, after, chunks, onAbort } from "./waiting.js";

/** The response to a request that has succeeded so far. */
interface Opened {
  response: Response;
  node: Node;
  silenceSeconds: number;
  signal: AbortSignal;
}

/** Reads a successful response. If it throws anything but a DuetError, the attempt has failed. */
type Read<T> = (opened: Opened) => Promise<T>;

/** The body of a response without an end. */
export interface Stream {
  /** Throws when the connection breaks or its node hangs. */
  chunks: AsyncGenerator<Uint8Array>;
  /** Prefers another node from now on. */
  leaveNode: () => void;
}

/** The client waits this much longer than the deadline, so that the server's own error arrives. */
const GRACE_SECONDS = 2;
/** The longest deadline that a node allows. */
const TIMEOUT_MAX_SECONDS = 600;
/** `fetch` does not report the progress of an upload, so assume at least this rate. */
const UPLOAD_BYTES_PER_SECOND = 32_768;
/** The silence after which a node is probed. An idle stream has a comment every 1.5 s. */
const QUIET_SECONDS = { request: 1, stream: 2 };
/** The silence that ends a stream without a probe. */
const STREAM_SILENCE_SECONDS = 25;

/** A node itself refuses a URL or headers that are too long with these statuses, and no body. */
const TOO_LONG = [414, 431];

/** The nodes and the login of a client. */
export class Transport {
  readonly login: Login;
  readonly #nodes: Nodes;

  constructor(
    urls: string[],
    credentials: Credentials | Login,
    readonly defaults: { timeoutSeconds: number; retrySeconds: number },
    /** Forks share it. Until a node has answered, a foreign response means a wrong URL. */
    private readonly contact = { hasAnswered: false },
  ) {
    this.#nodes = new Nodes(urls);
    this.login = new Login(credentials, <T>(request: Request) =>
      this.json<T>(request).catch((error: unknown) => {
        // Polls wait for a token, and the calls of the program get the cause.
        throw this.#isForeign(error) && !error.retryable ? new NoToken(error, "cluster") : error;
      }),
    );
  }

  /** Returns a transport that shares only the credentials and the token with this one. */
  fork(): Transport {
    const urls = this.#nodes.all.map(({ url }) => url);
    return new Transport(urls, this.login, this.defaults, this.contact);
  }

  /** The URL of the node that gets the next request. */
  get url(): string {
    return this.#nodes.preferred.url;
  }

  /** Returns the user for a new call or subscription of the program. */
  userOfCall(options: RequestOptions): Promise<User> {
    return this.#repeated(options, () => this.login.userOfCall(options));
  }

  /** Returns the JSON of a successful response. */
  json<T>(request: Request): Promise<T> {
    const { path, isGenuine, isPoll, isLogin } = request;
    return this.#send(request, async (opened) => {
      const text = await (await wholeBody(opened)).text();
      let value: unknown;
      try {
        value = JSON.parse(text);
      } catch {
        throw new DuetError(`${path} did not respond with JSON; is the URL a Duet node?`);
      }
      if (isGenuine?.(Object(value) as Record<string, unknown>)) this.contact.hasAnswered = true;
      else if (isGenuine && (isPoll || isLogin) && this.contact.hasAnswered) {
        const shown = JSON.stringify(text.slice(0, 200));
        throw new DuetError(`the response of ${path} is not that of a Duet node: ${shown}`);
      }
      return value as T;
    });
  }

  /** Returns the body of a successful response. */
  blob(request: Request): Promise<Blob> {
    return this.#send(request, wholeBody);
  }

  /** Calls `read` with each complete line of a successful response, as soon as it has arrived. */
  lines(request: Request, read: (line: string, leaveNode: () => void) => void): Promise<void> {
    return this.#send(request, async (opened) => {
      const leaveNode = (): void => this.#nodes.leave(opened.node);
      const decoder = new TextDecoder();
      let unfinished = "";
      for await (const chunk of body(opened)) {
        const lines = decoder.decode(chunk, { stream: true }).split("\n");
        lines[0] = unfinished + lines[0];
        unfinished = lines.pop() ?? "";
        for (const line of lines) read(line, leaveNode);
      }
    });
  }

  /** Returns a stream once it has begun. The caller must read it, or the connection stays open. */
  async open(request: Request): Promise<Stream> {
    const opened = await this.#send(request, (begun) => {
      const type = begun.response.headers.get("Content-Type") ?? "";
      if (type.startsWith("text/event-stream")) this.contact.hasAnswered = true;
      return Promise.resolve(begun);
    });
    const leaveNode = (): void => this.#nodes.leave(opened.node);
    return { chunks: this.#listen(opened, request.signal), leaveNode };
  }

  async *#listen(opened: Opened, signal?: AbortSignal): AsyncGenerator<Uint8Array> {
    const end = new AbortController();
    const abort = (reason: unknown): void => end.abort(reason);
    const ends = [
      onAbort(signal, abort),
      this.#nodes.watch(opened.node, QUIET_SECONDS.stream, abort),
    ];
    try {
      yield* body({ ...opened, silenceSeconds: STREAM_SILENCE_SECONDS, signal: end.signal });
    } finally {
      for (const stop of ends) stop();
    }
  }

  /** Returns true if something else has responded in the place of a node that was there before. */
  #isForeign(error: unknown): error is DuetError {
    return this.contact.hasAnswered && error instanceof DuetError && error.code === "";
  }

  #repeated<T>(options: RequestOptions, attempt: () => Promise<T>): Promise<T> {
    const retrySeconds = options.retrySeconds ?? this.defaults.retrySeconds;
    return repeated({ ...options, retrySeconds }, this.#nodes, attempt);
  }

  /** Returns what `read` makes of the first successful response, or throws the last error. */
  #send<T>(request: Request, read: Read<T>): Promise<T> {
    const left = new Set<Node>();
    return this.#repeated(request, async () => {
      if (request.isLogin) return this.#attempt(request, undefined, left, read);
      for (let hasRenewed = false; ; hasRenewed = true) {
        const user = request.user ?? (await this.login.user(request));
        const token = await this.login.token(user, request);
        try {
          return await this.#attempt(request, token, left, read);
        } catch (error) {
          if (!(error instanceof AuthenticationError) || hasRenewed) throw error;
          this.login.refuse(user, token);
        }
      }
    });
  }

  /** `left` has the nodes that the request has left because they seemed to hang. */
  async #attempt<T>(
    request: Request,
    token: string | undefined,
    left: Set<Node>,
    read: Read<T>,
  ): Promise<T> {
    const node = this.#nodes.preferred;
    const wanted = request.timeoutSeconds ?? this.defaults.timeoutSeconds;
    const seconds = Math.min(wanted, TIMEOUT_MAX_SECONDS);
    const [init, uploadSeconds] = prepare(request, token, seconds);
    const attempt = new AbortController();
    const { signal } = attempt;
    const silenceSeconds = seconds + GRACE_SECONDS;
    const cancel = after(silenceSeconds + uploadSeconds, () =>
      attempt.abort(new Error("timed out")),
    );
    const ends = [cancel, onAbort(request.signal, (reason) => attempt.abort(reason))];
    const move = (error: Error): void => {
      left.add(node);
      attempt.abort(error);
    };
    // A request leaves each node only once, so that false alarms cannot starve it.
    if (!left.has(node)) ends.push(this.#nodes.watch(node, QUIET_SECONDS.request, move));
    let failure: DuetError;
    let status = 0;
    try {
      const response = await abortable(fetch(node.url + request.path, { ...init, signal }), signal);
      this.#nodes.hasConnected = true;
      status = response.status;
      if (status < 500) node.hear();
      request.onStatus?.(status);
      if (!response.ok) throw await fromResponse(response);
      cancel();
      return await read({ response, node, silenceSeconds, signal });
    } catch (error) {
      attempt.abort();
      request.signal?.throwIfAborted();
      failure = error instanceof DuetError ? error : noResponse(node.url, error as Error);
    } finally {
      for (const stop of ends) stop();
    }
    if (failure.code !== "" && failure.code !== "NO_RESPONSE") this.contact.hasAnswered = true;
    const isForeign = this.#isForeign(failure) && !TOO_LONG.includes(status);
    if (isForeign && request.isPoll) {
      failure = new Unavailable(failure.message, "", { retryable: true, maybeApplied: true });
    }
    if (failure instanceof Unavailable || (isForeign && request.isLogin)) this.#nodes.leave(node);
    throw failure;
  }
}

/** Returns the arguments of `fetch`, and the seconds that an upload may take. */
function prepare(
  request: Request,
  token: string | undefined,
  seconds: number,
): [RequestInit, number] {
  const { body: content } = request;
  const headers = newHeaders({ ...request.headers }, token);
  if (request.traceparent && !headers.has("traceparent")) {
    headers.set("traceparent", request.traceparent);
  }
  if (content instanceof FormData) {
    let bytes = 0;
    content.forEach((part) => (bytes += new Blob([part]).size));
    // An upload has no header for its deadline, so that it begins when the files have arrived.
    return [{ method: "POST", headers, body: content }, bytes / UPLOAD_BYTES_PER_SECOND];
  }
  headers.set("Duet-Timeout-Ms", String(Math.ceil(seconds * 1000)));
  if (!content) return [{ method: "GET", headers }, 0];
  headers.set("Content-Type", "application/json");
  const text = typeof content === "string" ? content : JSON.stringify(content);
  return [{ method: "POST", headers, body: text }, 0];
}

/** Yields the chunks of a body, each of which shows that its node is alive. */
async function* body(opened: Opened): AsyncGenerator<Uint8Array<ArrayBuffer>> {
  for await (const chunk of chunks(opened.response, opened.silenceSeconds, opened.signal)) {
    opened.node.hear();
    yield chunk;
  }
}

async function wholeBody(opened: Opened): Promise<Blob> {
  const parts = [];
  for await (const chunk of body(opened)) parts.push(chunk);
  return new Blob(parts, { type: opened.response.headers.get("Content-Type") ?? "" });
}

function newHeaders(fields: Record<string, string>, token: string | undefined): Headers {
  try {
    return new Headers(token ? { ...fields, Authorization: `Bearer ${token}` } : fields);
  } catch {
    // The original error would show the header, which may be the token.
    throw new TypeError("the token or the idempotency key has invalid characters");
  }
}

/** The cause of a failed `fetch` in Node.js, with `errors` if the host has several addresses. */
interface Cause {
  code?: string;
  message?: string;
  syscall?: string;
  errors?: Cause[];
}

/** Only Node.js tells whether a connection was made. */
function neverConnected({ code = "", syscall, errors }: Cause): boolean {
  if (errors?.length) return errors.every(neverConnected);
  const notSent = ["ECONNREFUSED", "ENOTFOUND", "UND_ERR_CONNECT_TIMEOUT"];
  return syscall === "connect" || notSent.includes(code);
}

function noResponse(url: string, error: Error): Unavailable {
  const cause = error.cause as Cause | undefined;
  const maybeApplied = !neverConnected(cause ?? {});
  const message = `no response from ${url}: ${cause?.message || cause?.code || error.message}`;
  return new Unavailable(message, "NO_RESPONSE", { retryable: true, maybeApplied, cause: error });
}
