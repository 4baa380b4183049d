// Turns the tokens and the row of an answer into the chunks of the AI SDK.

import type { UIMessageChunk } from "ai";

import { currentAnswer, type TokenRow } from "../answers.js";
import type { LiveRows } from "../live.js";
import { abortable } from "../waiting.js";
import { answerId } from "./messages.js";
import type { MessageRow } from "./table.js";

/** Silence is counted in steps, so that a suspended page does not count its sleep. */
const STEP_SECONDS = 1;

export interface AnswerSource {
  question: string;
  answer: Promise<MessageRow>;
  tokens: LiveRows<TokenRow>;
  timeoutSeconds: number;
  /** Runs before the first chunk and before the last one. */
  prepare: () => Promise<void>;
}

/** Writes an answer from its start. Throws the reason of `signal`, or if no worker answers. */
export async function writeAnswer(
  output: ReadableStreamDefaultController<UIMessageChunk>,
  source: AnswerSource,
  signal: AbortSignal,
): Promise<void> {
  const chunks = new TextChunks(output, answerId(source.question));
  let hasBegun = false;
  for await (const text of texts(source, signal)) {
    if (!hasBegun) await abortable(source.prepare(), signal);
    hasBegun = true;
    chunks.show(text);
  }
  const { body, error } = await source.answer;
  await abortable(source.prepare(), signal);
  chunks.show(body);
  chunks.finish(error);
}

/** Yields the streamed text whenever it changes, until `answer` has settled. */
async function* texts(source: AnswerSource, signal: AbortSignal): AsyncGenerator<string> {
  const { question, answer, tokens, timeoutSeconds } = source;
  let [hasSettled, shown, silentSeconds] = [false, "", 0];
  let latest = { attempt: "", n: -1 };
  let wake = (): void => undefined;
  let timer: ReturnType<typeof setTimeout> | undefined;
  const settle = (): void => {
    hasSettled = true;
    wake();
  };
  answer.then(settle, settle);
  const unsubscribe = tokens.subscribe(() => wake());
  try {
    while (!hasSettled) {
      const { rows, status, error } = tokens.getSnapshot();
      if (error) throw error;
      // A token behind a gap is not shown, but its worker is not silent.
      for (const { attempt, n } of rows) {
        const isNew = attempt === latest.attempt ? n > latest.n : attempt > latest.attempt;
        if (isNew) [latest, silentSeconds] = [{ attempt, n }, 0];
      }
      const text = currentAnswer(rows, question);
      if (text !== shown) {
        [shown, silentSeconds] = [text, 0];
        yield text;
        continue;
      }
      // Users cannot see topics, so silence is the only sign of a dead letter.
      if (silentSeconds >= timeoutSeconds) {
        throw new Error(`no worker has answered for ${timeoutSeconds} s; ask again`);
      }
      const step = Math.min(STEP_SECONDS, timeoutSeconds);
      const isSilent = new Promise<boolean>((resolve) => {
        wake = () => resolve(false);
        // An outage is not the worker's silence.
        if (status === "live") timer = setTimeout(resolve, step * 1000, true);
      });
      if (await abortable(isSilent, signal)) silentSeconds += step;
      clearTimeout(timer);
    }
  } finally {
    clearTimeout(timer);
    unsubscribe();
  }
}

/** Turns the successive texts of an answer into chunks. */
class TextChunks {
  #shown: string | undefined;

  constructor(
    private readonly output: ReadableStreamDefaultController<UIMessageChunk>,
    private readonly messageId: string,
  ) {}

  show(text: string): void {
    const { output, messageId } = this;
    if (text === (this.#shown ?? "")) return;
    if (this.#shown === undefined || !text.startsWith(this.#shown)) {
      // Another attempt has begun, so take back the text of the earlier one.
      output.enqueue(
        this.#shown === undefined ? { type: "start", messageId } : { type: "reset-step" },
      );
      output.enqueue({ type: "text-start", id: "text" });
      this.#shown = "";
    }
    output.enqueue({ type: "text-delta", id: "text", delta: text.slice(this.#shown.length) });
    this.#shown = text;
  }

  finish(error: string | null): void {
    const { output, messageId } = this;
    output.enqueue(
      this.#shown === undefined ? { type: "start", messageId } : { type: "text-end", id: "text" },
    );
    output.enqueue(error ? { type: "error", errorText: error } : { type: "finish" });
    output.close();
  }
}
