// Joins the tokens that workers have streamed.

/** A row that `job.stream` has written. */
export interface TokenRow {
  question: unknown;
  attempt: string;
  n: number;
  text: string;
}

/** Returns the text so far of the latest attempt to answer a question. */
export function currentAnswer(tokens: readonly TokenRow[], question: unknown): string {
  const own = tokens.filter((token) => token.question === question);
  const latest = own.reduce((best, { attempt }) => (attempt > best ? attempt : best), "");
  return own
    .filter(({ attempt }) => attempt === latest)
    .sort((first, second) => Number(first.n) - Number(second.n))
    .map(({ text }) => text)
    .join("");
}
