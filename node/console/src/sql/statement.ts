// Runs the editor's text, a part of its rows at a time.

import { PostgreSQL } from "@codemirror/lang-sql";
import { DuetError, type Client } from "duetdb";

import { literal } from "../text";

export interface Result {
  schema?: { name: string; data_type: unknown }[];
  rows?: unknown[][];
  row_count: number;
  message?: string;
}

export interface Run {
  text: string;
  /** The user as whom the statement runs, or an empty text. */
  asUser: string;
  /** The number of rows to skip. */
  offset: number;
}

export interface Outcome {
  results: Result[];
  tookMs: number;
  /** True if the query has rows after these. */
  hasMore: boolean;
}

export const FETCHED_ROWS = 1_000;
const TIMEOUT_SECONDS = 600;

/** Returns the end of the text's statement if it is a single query to which LIMIT can be added. */
function endOfQuery(text: string): number | undefined {
  const statements = PostgreSQL.language.parser.parse(text).topNode.getChildren("Statement");
  const [statement] = statements;
  if (!statement || statements.length > 1) return undefined;
  const words = statement.getChildren("Keyword").map(({ from, to }) => text.slice(from, to));
  const isQuery = /^(select|with|table)$/i.test(words[0] ?? "");
  const hasOwnEnd = words.some((word) => /^(limit|offset|fetch|for)$/i.test(word));
  // A limit would change the effect of these, and the next part would repeat it.
  const hasEffect = /\b(into|update|delete|nextval|setval|pg_\w*(advisory|cancel)\w*)\b/i.test(
    text,
  );
  if (!isQuery || hasOwnEnd || hasEffect) return undefined;
  return statement.getChild(";")?.from ?? statement.to;
}

export async function run(db: Client, request: Run, signal: AbortSignal): Promise<Outcome> {
  async function send(text: string): Promise<Outcome> {
    // Additions have lines of their own, so the columns of errors stay the same.
    const inner = `\n${text.replace(/;\s*$/, "")}\n`;
    const sql = request.asUser ? `EXECUTE AS USER ${literal(request.asUser)} (${inner})` : text;
    const options = { body: { sql }, timeoutSeconds: TIMEOUT_SECONDS, retrySeconds: 30, signal };
    const { results, took } = await db.request<{ results: Result[]; took: number }>(
      "/v1/api/sql",
      options,
    );
    return { results, tookMs: took, hasMore: false };
  }

  const { text, offset } = request;
  const end = endOfQuery(text);
  if (end === undefined) return send(text);
  try {
    const outcome = await send(`${text.slice(0, end)}\nLIMIT ${FETCHED_ROWS + 1} OFFSET ${offset}`);
    const more = outcome.results[0]?.rows?.splice(FETCHED_ROWS) ?? [];
    return { ...outcome, hasMore: more.length > 0 };
  } catch (error) {
    // After a syntax error nothing has run. Get the error of the user's own text.
    const isSyntax = error instanceof DuetError && error.details.line !== undefined;
    if (isSyntax && offset === 0) return send(text);
    throw error;
  }
}
