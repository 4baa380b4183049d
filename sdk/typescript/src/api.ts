// The routes for SQL and files, which clients, workers and streams share.

import { NotFound, PermissionDenied } from "./errors.js";
import { parts, qualified, type ResultBody, type Statement } from "./sql.js";
import type { Request, Transport } from "./transport.js";
import { decoder, type Decoders, type FileCell } from "./values.js";
import { now } from "./waiting.js";

export type RequestOptions = Omit<Request, "path" | "body">;

const SQL = "/v1/api/sql";
/** For this long, a worker does not notice that a column has another type. */
const COLUMNS_KEPT_SECONDS = 10;

/** Returns the header with which a write takes effect once, however often it is sent. */
export function once(key?: string): Record<string, string> {
  // `randomUUID` is missing in pages without TLS.
  return { "Idempotency-Key": key ?? crypto.getRandomValues(new Uint32Array(4)).join("-") };
}

/** A transport with a default namespace. */
export class Api {
  readonly #columns = new Map<string, { until: number; decoders: Decoders }>();

  constructor(
    readonly transport: Transport,
    private readonly namespace: string | undefined,
  ) {}

  /** Returns the name of a table or topic with its namespace. */
  name(name: string): string {
    return name.includes(".") ? name : `${this.namespace ?? "public"}.${name}`;
  }

  /** Runs a statement, or commits several together. */
  sql(work: Statement | Statement[], options: RequestOptions = {}): Promise<ResultBody[]> {
    const body = Array.isArray(work) ? { statements: work } : work;
    return this.#results({ ...body, namespace_id: this.namespace }, options);
  }

  /** Commits statements that end with an ACK. Returns the messages that were leased for `next`. */
  async acknowledge<T>(statements: Statement[], next: object | undefined): Promise<T | undefined> {
    const body = { statements, next, namespace_id: this.namespace };
    return (await this.transport.json<{ next?: T }>({ path: SQL, body, headers: once() })).next;
  }

  /** Runs a statement with files. */
  upload(
    statement: Statement,
    files: Record<string, Blob>,
    options: RequestOptions,
  ): Promise<ResultBody[]> {
    // A form changes the line breaks in texts, but not those in blobs.
    const form = new FormData();
    form.set("sql", new Blob([statement.sql]));
    if (statement.params) form.set("params", JSON.stringify(statement.params));
    if (this.namespace) form.set("namespace_id", this.namespace);
    for (const [name, file] of Object.entries(files)) {
      if (!(file instanceof Blob)) throw new TypeError(`the file ${name} must be a Blob or a File`);
      form.set(`file:${name}`, file, (file as Partial<File>).name ?? name);
    }
    return this.#results(form, options);
  }

  download(table: string, file: FileCell, user?: string, signal?: AbortSignal): Promise<Blob> {
    const path = [...parts(this.name(table)), file.sub, file.id].map(encodeURIComponent).join("/");
    const query = user === undefined ? "" : `?user_id=${encodeURIComponent(user)}`;
    return this.transport.blob({ path: `/v1/files/${path}${query}`, signal });
  }

  /** Returns the decoder of each column of a table. */
  async columns(table: string, inPayload: boolean, signal?: AbortSignal): Promise<Decoders> {
    const sql = `SELECT * FROM ${qualified(table)} LIMIT 0`;
    const [result] = await this.sql({ sql }, { signal });
    return new Map(result?.schema?.map((column) => [column.name, decoder(column, inPayload)]));
  }

  /** Returns the decoders for a message with these columns, or none if the table is hidden. */
  async payloadColumns(table: string, names: string[]): Promise<Decoders> {
    const known = this.#columns.get(table);
    if (known && now() < known.until && names.every((name) => known.decoders.has(name))) {
      return known.decoders;
    }
    try {
      const decoders = await this.columns(table, true);
      this.#columns.set(table, { until: now() + COLUMNS_KEPT_SECONDS, decoders });
      return decoders;
    } catch (error) {
      if (error instanceof NotFound || error instanceof PermissionDenied) return new Map();
      throw error;
    }
  }

  async #results(body: object, options: RequestOptions): Promise<ResultBody[]> {
    const request = { ...options, path: SQL, body };
    return (await this.transport.json<{ results: ResultBody[] }>(request)).results;
  }
}
