// Joins the tokens that workers have streamed.

import { LineReader } from "./lines.js";
import { approvalOf, approvals, EMPTY, type ChatMessage, type Part } from "./parts.js";

/** A row that `job.stream` has written. */
export interface TokenRow {
  question: unknown;
  attempt: string;
  n: number;
  text: string;
  /** Set if the worker streams chunks of the AI SDK. `currentMessage` reads it. */
  chunks?: string | null;
}

/** The subscription that has delivered a row. Only its `ready` tells the kind of the table. */
export interface Origin {
  isInMemory: boolean;
}

/** The text of an attempt up to its first gap. `next` is the `n` of the first missing row. */
interface Joined {
  attempt: string;
  next: number;
  text: string;
  lines?: LineReader;
}

/** What the latest attempt has streamed. */
export interface Streamed {
  attempt: string;
  message: ChatMessage;
  /** Its data chunks that belong to no part. */
  transient: Part[];
}

/** The answers that `currentAnswer` has returned for one live query, by their questions. */
export type Shown = Map<unknown, Joined>;

/** A live query remembers the answers to so many of the questions that were last asked about. */
const SHOWN_MAX = 1000;

const origins = new WeakMap<object, Origin>();
const shownByRows = new WeakMap<object, Shown>();

/** Notes where a row comes from, if it can be a token. */
export function noteOrigin(row: object, origin: Origin): void {
  if ("attempt" in row) origins.set(row, origin);
}

/** Notes that these are the live rows of a table in memory, which can lose rows at any time. */
export function noteShown(rows: readonly unknown[], shown: Shown): void {
  shownByRows.set(rows, shown);
}

/**
 * Returns the text so far of the latest attempt to answer a question. If a subscription has
 * delivered the rows from a table in memory, the text ends at the first missing row. For the `rows`
 * of a live query on such a table, it also keeps the text of rows that have disappeared.
 */
export function currentAnswer(tokens: readonly TokenRow[], question: unknown): string {
  return join(tokens, question).text;
}

/**
 * Works like `currentAnswer`, but returns a message of the AI SDK with all its parts. `stored` is
 * the message of an answer that is not final. It is the result until tokens continue it.
 */
export function currentMessage<M extends ChatMessage = ChatMessage>(
  tokens: readonly TokenRow[],
  question: unknown,
  stored?: M | null,
): M {
  return (streamed(tokens, question, stored)?.message ?? stored ?? EMPTY) as M;
}

/** Returns nothing if there are no tokens, or only those that have led to `stored`. */
export function streamed(
  tokens: readonly TokenRow[],
  question: unknown,
  stored?: ChatMessage | null,
): Streamed | undefined {
  const { attempt, text, lines } = join(tokens, question);
  if (!lines && !text) return undefined;
  const plain: ChatMessage = { ...EMPTY, parts: [{ type: "text", text, state: "streaming" }] };
  const { message, transient } = lines?.read() ?? { message: plain, transient: [] };
  if (stored?.unfinished) {
    const continues = (message.unfinished ?? 0) >= stored.unfinished;
    return continues ? { attempt, message, transient } : undefined;
  }
  const open = approvals(stored, "approval-requested").map(({ id }) => id);
  const answersOne = (part: Part): boolean =>
    part.state !== "approval-requested" && open.includes(approvalOf(part)?.id ?? "");
  return !stored || message.parts.some(answersOne) ? { attempt, message, transient } : undefined;
}

function join(tokens: readonly TokenRow[], question: unknown): Joined {
  const shown = shownByRows.get(tokens);
  const before = shown?.get(question) ?? { attempt: "", next: 0, text: "" };
  const own = tokens.filter((token) => token.question === question);
  const latest = own.reduce(
    (best, { attempt }) => (attempt > best ? attempt : best),
    before.attempt,
  );
  const rows = own
    .filter(({ attempt }) => attempt === latest)
    .sort((first, second) => Number(first.n) - Number(second.n));
  const mayHaveGaps = shown || rows.some((row) => origins.get(row)?.isInMemory);
  const joined: Joined =
    latest === before.attempt ? before : { attempt: latest, next: 0, text: "" };
  for (const { n, text, chunks } of rows) {
    if (mayHaveGaps && Number(n) !== joined.next) continue;
    joined.next += 1;
    joined.text += text ?? "";
    if (typeof chunks === "string") (joined.lines ??= new LineReader()).add(chunks);
  }
  shown?.delete(question);
  shown?.set(question, joined);
  if (shown && shown.size > SHOWN_MAX) shown.delete(shown.keys().next().value);
  return joined;
}
