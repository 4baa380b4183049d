// Writes the tokens of an answer to a table while the model produces them.

import { abortable, now, pause } from "./waiting.js";

/** Each write is a commit, so let some tokens gather. */
const PAUSE_SECONDS = 0.04;
/** Far below the limit of a row. */
const ROW_CHARACTERS = 100_000;

/**
 * Keeps one write in flight, and puts the tokens that arrive meanwhile into the next.
 * Returns the whole text.
 */
export async function streamTokens(
  tokens: AsyncIterable<string> | Iterable<string>,
  write: (text: string) => Promise<void>,
  signal: AbortSignal,
): Promise<string> {
  let [whole, unsent, nextWriteAt, isWriting] = ["", "", 0, false];
  let writing = Promise.resolve();
  const failure = new AbortController();

  // A token can end within a character, whose first half alone is no valid text.
  const sendable = (): string => unsent.slice(0, ROW_CHARACTERS).replace(/[\ud800-\udbff]$/, "");
  const drain = async (): Promise<void> => {
    isWriting = true;
    while (sendable()) {
      if (now() < nextWriteAt) await pause(nextWriteAt - now(), signal);
      nextWriteAt = now() + PAUSE_SECONDS;
      const text = sendable();
      unsent = unsent.slice(text.length);
      await write(text.toWellFormed());
    }
    isWriting = false;
  };
  const read = async (): Promise<void> => {
    for await (const token of tokens) {
      signal.throwIfAborted();
      failure.signal.throwIfAborted();
      if (typeof token !== "string") throw new TypeError(`a token must be a string`);
      whole += token;
      unsent += token;
      if (!isWriting) writing = drain().catch((error: unknown) => failure.abort(error));
    }
    await writing;
    failure.signal.throwIfAborted();
    // The second half of the last character has never come.
    if (unsent) await write(unsent.toWellFormed());
  };
  await abortable(abortable(read(), failure.signal), signal);
  return whole.toWellFormed();
}
