// The column `chunks` of tokens. The rows of an attempt together have one chunk in each line.

import { BEGIN, DELTAS, EMPTY, MessageBuilder, type ChatMessage, type Part } from "./parts.js";
import { json } from "./values.js";

/** Collects the chunks of one call of `job.stream`. */
export class LineWriter {
  readonly #builder = new MessageBuilder();
  /** The chunks that are in no row yet. */
  #waiting: Part[] = [];

  constructor(message: ChatMessage = EMPTY) {
    this.add({ type: BEGIN, message });
  }

  get isEmpty(): boolean {
    return this.#waiting.length === 0;
  }

  /** The message so far. Half a character, which no column accepts, is replaced. */
  get message(): ChatMessage {
    const repair = (_: string, value: unknown): unknown =>
      typeof value === "string" ? value.toWellFormed() : value;
    return JSON.parse(JSON.stringify(this.#builder.message), repair) as ChatMessage;
  }

  /** Returns the text that a chunk adds to the answer. Throws if the model has failed. */
  add(original: Part): string {
    // The source may change its objects later.
    const chunk = JSON.parse(json(original)) as Part;
    const { type, id, toolCallId } = chunk;
    const failure = failureOf(chunk);
    if (failure !== undefined) throw new Error(`the model has failed: ${failure}`);
    const field = DELTAS[type];
    const delta = field ? chunk[field] : "";
    if (typeof delta !== "string") {
      throw new TypeError(
        `a chunk ${type} has no ${field}; stream the result of toUIMessageStream`,
      );
    }
    this.#builder.add(chunk);
    const last = this.#waiting.at(-1);
    if (field && last?.type === type && last.id === id && last.toolCallId === toolCallId) {
      Object.assign(last, chunk, { [field]: (last[field] as string) + delta });
    } else {
      this.#waiting.push(chunk);
    }
    return type === "text-delta" ? delta : "";
  }

  /** Returns the lines of the chunks since the last call. */
  take(): string {
    const lines = this.#waiting.map((chunk) => `${JSON.stringify(chunk)}\n`);
    this.#waiting = [];
    return lines.join("");
  }
}

/** Returns the text of a chunk after which the answer is incomplete against the program's will. */
function failureOf({ type, errorText, finishReason, reason }: Part): string | undefined {
  if (type === "error") return String(errorText);
  if (type === "finish" && finishReason === "error") return "it has finished with an error";
  if (type === "abort" && /timeout|timed out/i.test(String(reason))) return String(reason);
}

/** Builds a message from the rows of an attempt, which can end within a line. */
export class LineReader {
  readonly #builder = new MessageBuilder();
  #unread = "";

  add(text: string): void {
    this.#unread += text;
  }

  /** Reads the lines that have become complete. */
  read(): MessageBuilder {
    const lines = this.#unread.split("\n");
    this.#unread = lines.pop() ?? "";
    for (const line of lines) this.#builder.add(JSON.parse(line) as Part);
    return this.#builder;
  }
}
