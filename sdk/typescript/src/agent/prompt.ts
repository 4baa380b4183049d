// Builds the messages for a call of the model, and changes them after a provider has refused them.

import type { ModelMessage } from "ai";

import { NO_TEXT } from "../chat/turns.js";
import type { Part } from "../parts.js";
import { json } from "../values.js";
import type { Refusal } from "./failures.js";
import type { History } from "./history.js";
import { toModelMessages, unbound, withPlainIds } from "./messages.js";
import type { Context } from "./options.js";
import { cut, fitted, sizeOf, withoutFiles } from "./shorten.js";

/** What a prompt gives up to be accepted. A step stores it, so that later turns begin with it. */
export interface Concessions {
  /** The most characters of the history, in the place of `historyCharacters`. */
  characters?: number;
  withoutFiles?: boolean;
  /** So many first parts of the answer lose their signatures. */
  unboundParts?: number;
  withPlainIds?: boolean;
}

export interface Messages {
  /** The history and the question. */
  initial: ModelMessage[];
  /** The answer so far. */
  response: ModelMessage[];
}

export class Prompt {
  /** The history within its limit. */
  readonly #earlier: ModelMessage[];

  constructor(
    private readonly context: Context,
    private readonly history: History,
    readonly concessions: Concessions = {},
  ) {
    const earlier = this.#fittedHistory();
    this.#earlier = concessions.withoutFiles ? withoutFiles(earlier) : earlier;
  }

  async messages(parts: Part[]): Promise<Messages> {
    const { unboundParts = 0, withPlainIds: hasPlainIds } = this.concessions;
    const own = [...unbound(parts.slice(0, unboundParts)), ...parts.slice(unboundParts)];
    const initial = [...this.#earlier, this.history.question];
    const given = [...initial, ...(await toModelMessages(this.context, own))];
    const all = hasPlainIds ? withPlainIds(given) : given;
    return { initial: all.slice(0, initial.length), response: all.slice(initial.length) };
  }

  /** Returns the prompt to try next, or undefined if no change is left that could help. */
  after({ isTooLong, status, text }: Refusal, parts: Part[]): Prompt | undefined {
    const [earlier, { unboundParts = 0, withPlainIds: hasPlainIds }] = [
      this.#earlier,
      this.concessions,
    ];
    const own = parts.slice(unboundParts);
    // The notes are not within the limit, so the size alone might stop shrinking.
    const size = Math.min(sizeOf(earlier), this.concessions.characters ?? Infinity);
    const half = earlier.length > 0 && { characters: Math.floor(size / 2) };
    const files = json(withoutFiles(earlier)) !== json(earlier) && { withoutFiles: true };
    const signatures = json(unbound(own)) !== json(own) && { unboundParts: parts.length };
    const ids = !hasPlainIds && /(tool.use|call).{0,3}ids?\b/i.test(text) && { withPlainIds: true };
    let next;
    if (isTooLong) next = (status === 413 && files) || half;
    else if (/thinking|signature|reasoning|item/i.test(text)) next = signatures || ids || files;
    else next = ids || files || signatures;
    if (next) return new Prompt(this.context, this.history, { ...this.concessions, ...next });
  }

  #fittedHistory(): ModelMessage[] {
    const { historyMessages, historyCharacters } = this.context.options;
    const { characters = historyCharacters } = this.concessions;
    const { rows: all, summary } = this.history;
    const rows = all.slice(Math.max(all.length - historyMessages, 0));
    const lead = summary ? summaryMessage(cut(summary, Math.floor(characters / 2))) : undefined;
    const first = lead && sizeOf([lead]) <= characters ? [lead] : [];
    const kept = fitted(rows, characters - sizeOf(first));
    const messages = [...first, ...kept.flat()];
    if (messages.length > 0 && kept.length < rows.length) {
      messages.splice(first.length, 0, fromUser("(Earlier messages are left out.)"));
    }
    // Some providers demand that the user begins.
    return messages[0]?.role === "assistant"
      ? [fromUser(NO_TEXT.text as string), ...messages]
      : messages;
  }
}

/** A summary repeats what users have written, so it must not have the rank of instructions. */
export function summaryMessage(body: string): ModelMessage {
  return fromUser(`(A summary of the earlier messages of this chat:)\n${body}`);
}

function fromUser(text: string): ModelMessage {
  return { role: "user", content: [{ type: "text", text }] };
}
