// Makes stored messages fit for a model. Providers refuse empty turns, and calls without results.

import type { UIMessage } from "ai";

import { abandoned, isRecord, type Part } from "../parts.js";
import { messageWithFile } from "./messages.js";
import type { MessageRow } from "./rows.js";

/** Stands in for a turn of the user that has no content. */
export const NO_TEXT: Part = { type: "text", text: "(no text)" };

/**
 * Returns the message of a row, for the history that a model gets. It gives no empty turn, and a
 * call without a result has failed, unless the stop of the `question` has denied it. The id and the
 * role never come from `ui_message`, which a user writes for a question. The attachment is only in
 * `metadata.attachment`.
 */
export function toMessage(row: MessageRow, question?: MessageRow): UIMessage {
  const message = messageWithFile(row, undefined, question);
  const given = message.parts as Part[];
  if (message.role === "assistant") {
    return { ...message, parts: wellFormedTurns(abandoned(message).parts) } as UIMessage;
  }
  const parts = given.filter((part) => !isBlank(part));
  return {
    ...message,
    parts: parts.some(isContent) ? parts : [...parts, { ...NO_TEXT }],
  } as UIMessage;
}

/** Leaves out blank texts, and the reasoning and markers of a turn that has nothing else. */
export function wellFormedTurns(parts: Part[]): Part[] {
  const turns: Part[][] = [[]];
  for (const part of parts.filter((each) => !isBlank(each))) {
    if (part.type === "step-start") turns.push([]);
    const isUnparsed = part.state === "output-error" && !isRecord(part.input);
    turns.at(-1)?.push(isUnparsed ? { ...part, input: {} } : part);
  }
  return turns.flatMap((turn) =>
    turn.some(isContent)
      ? turn
      : turn.filter(({ type }) => !/^(reasoning|custom|step-start)/.test(type)),
  );
}

function isBlank({ type, text }: Part): boolean {
  return type === "text" && !(typeof text === "string" && text.trim());
}

function isContent({ type, toolCallId }: Part): boolean {
  return type === "text" || type === "file" || toolCallId !== undefined;
}
