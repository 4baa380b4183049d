// The routes for SQL and files, which clients, workers and streams share.

import type { Request, RequestOptions } from "./request.js";
import { parts, qualified, result, type Result, type ResultBody, type Statement } from "./sql.js";
import { activeTraceparent } from "./telemetry.js";
import type { Transport } from "./transport.js";
import { decoder, type Column, type Decoders, type FileCell, type Vectors } from "./values.js";

const SQL = "/v1/api/sql";
const FILE_TICKET = "/v1/api/auth/file-ticket";

/** A request with an idempotency key, whose statements end with an ACK, a STEP or a SPAWN. */
export interface Commit extends Request {
  body: string;
  headers: Record<string, string>;
}

/** The routes of each client, for the other entry points of this package. */
export const apis = new WeakMap<object, Api>();

export function uniqueId(): string {
  // `randomUUID` is missing in pages without TLS.
  return crypto.getRandomValues(new Uint32Array(4)).join("-");
}

/** Returns the header with which a write takes effect once, however often it is sent. */
export function once(key?: string): Record<string, string> {
  return { "Idempotency-Key": key ?? uniqueId() };
}

function hasResults({ status, results }: Record<string, unknown>): boolean {
  return status === "success" && Array.isArray(results);
}

/** A transport with the settings of a client, and defaults for its requests. */
export class Api {
  constructor(
    readonly transport: Transport,
    private readonly settings: { namespace: string | undefined; vectors: Vectors },
    private readonly defaults: RequestOptions = {},
  ) {}

  /** Returns the same routes with further defaults. */
  with(options: RequestOptions): Api {
    return new Api(this.transport, this.settings, { ...this.defaults, ...options });
  }

  /** Returns the same routes without shared timers or promises, which workerd ties to a request. */
  fork(): Api {
    return new Api(this.transport.fork(), this.settings, this.defaults);
  }

  /** Returns the routes whose requests carry the span that is active now, if there is one. */
  traced(): Api {
    const traceparent = activeTraceparent();
    return traceparent ? this.with({ traceparent }) : this;
  }

  /** Returns the name of a table or topic with its namespace. */
  name(name: string): string {
    return name.includes(".") ? name : `${this.settings.namespace ?? "public"}.${name}`;
  }

  /** Returns a request with the defaults of these routes. */
  request<R extends Request>(request: R): R & Request {
    return { ...this.defaults, ...request };
  }

  json<T>(request: Request): Promise<T> {
    return this.transport.json<T>(this.request(request));
  }

  /** Decodes the result of one statement. */
  result<R>(body: ResultBody | undefined): Result<R> {
    return result(body, this.settings.vectors);
  }

  /** Runs a statement, or commits several together. */
  sql(work: Statement | Statement[], options: RequestOptions = {}): Promise<ResultBody[]> {
    const body = Array.isArray(work) ? { statements: work } : work;
    return this.#results({ ...body, namespace_id: this.settings.namespace }, options);
  }

  /** Returns the request that commits these statements. `claim` asks for the next message. */
  commitOf(statements: Statement[], claim?: object): Commit {
    const body = JSON.stringify({ statements, ...claim, namespace_id: this.settings.namespace });
    return this.request({ path: SQL, body, headers: once() });
  }

  /** Runs a statement with files. */
  upload(
    statement: Statement,
    files: Record<string, Blob>,
    options: RequestOptions = {},
  ): Promise<ResultBody[]> {
    const { sql, params, param_types: types, json_params: forms } = statement;
    // A form changes the line breaks in texts, but not those in blobs.
    const form = new FormData();
    form.set("sql", new Blob([sql]));
    if (params) form.set("params", JSON.stringify(params));
    if (forms) form.set("json_params", JSON.stringify(forms));
    if (types?.some(Boolean)) form.set("param_types", JSON.stringify(types));
    if (this.settings.namespace) form.set("namespace_id", this.settings.namespace);
    for (const [name, file] of Object.entries(files)) {
      form.set(`file:${name}`, file, (file as Partial<File>).name ?? name);
    }
    return this.#results(form, options);
  }

  download(table: string, file: FileCell, user?: string): Promise<Blob> {
    return this.transport.blob({ ...this.defaults, path: this.#filePath(table, file, user) });
  }

  async fileUrl(table: string, file: FileCell, user?: string): Promise<string> {
    const [namespace, name] = parts(this.name(table));
    const body = { namespace, table: name, sub: file.sub, id: file.id, user_id: user };
    const { ticket } = await this.json<{ ticket: string }>({ path: FILE_TICKET, body });
    const path = this.#filePath(table, file, user);
    return `${this.transport.url}${path}${user === undefined ? "?" : "&"}ticket=${ticket}`;
  }

  /** Returns the columns of a table. */
  async schema(table: string): Promise<Column[]> {
    const sql = `SELECT * FROM ${qualified(table)} LIMIT 0`;
    const [body] = await this.sql({ sql }, { repeat: "evenIfLate" });
    return body?.schema ?? [];
  }

  /** Returns the decoder of each column of a table. */
  async columns(table: string): Promise<Decoders> {
    return this.decoders(await this.schema(table), false);
  }

  decoders(schema: readonly Column[], inPayload: boolean): Decoders {
    const { vectors } = this.settings;
    return new Map(schema.map((each) => [each.name, decoder(each, vectors, inPayload)]));
  }

  #filePath(table: string, file: FileCell, user: string | undefined): string {
    const path = [...parts(this.name(table)), file.sub, file.id].map(encodeURIComponent).join("/");
    const query = user === undefined ? "" : `?user_id=${encodeURIComponent(user)}`;
    return `/v1/files/${path}${query}`;
  }

  async #results(body: object, options: RequestOptions): Promise<ResultBody[]> {
    const request: Request = { ...options, path: SQL, body, isGenuine: hasResults };
    return (await this.json<{ results: ResultBody[] }>(request)).results;
  }
}
