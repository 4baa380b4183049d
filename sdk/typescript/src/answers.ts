// Joins the tokens that workers have streamed.

/** A row that `job.stream` has written. */
export interface TokenRow {
  question: unknown;
  attempt: string;
  n: number;
  text: string;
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
  if (!shown && !rows.some((row) => origins.get(row)?.isInMemory)) {
    return rows.map(({ text }) => text).join("");
  }
  const joined = latest === before.attempt ? before : { attempt: latest, next: 0, text: "" };
  for (const { n, text } of rows) {
    if (Number(n) !== joined.next) continue;
    joined.next += 1;
    joined.text += text ?? "";
  }
  shown?.delete(question);
  shown?.set(question, joined);
  if (shown && shown.size > SHOWN_MAX) shown.delete(shown.keys().next().value);
  return joined.text;
}
