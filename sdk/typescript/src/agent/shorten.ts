// Makes earlier messages smaller. It cuts large parts first, and drops messages only then.

import type { ModelMessage, ToolResultPart } from "ai";

import { isRecord } from "../parts.js";
import { unreadable } from "./questions.js";

/** The input and the result of an earlier call are cut here, even if the history has room. */
const CALL_MAX_CHARACTERS = 50_000;
/** If parts of this size do not fit, messages are dropped. */
const PART_MIN_CHARACTERS = 2000;

type Content = Exclude<ModelMessage["content"], string>[number];
type Output = ToolResultPart["output"];

/** Returns the start of a long text, with a note. */
export function cut(text: string, most: number): string {
  if (text.length <= most) return text;
  return `${text.slice(0, most).toWellFormed()} (${text.length - most} more characters are left out.)`;
}

/** Returns the characters of messages, without their files. */
export function sizeOf(messages: ModelMessage[]): number {
  const sizes = withoutFiles(messages).map(({ content }) => JSON.stringify(content).length);
  return sizes.reduce((sum, size) => sum + size, 0);
}

/** Cuts each text, input and result at `most` characters. */
export function shortened(messages: ModelMessage[], most = Infinity): ModelMessage[] {
  const ofCall = Math.min(most, CALL_MAX_CHARACTERS);
  return mapParts(messages, (part) => {
    if (part.type === "tool-call") return { ...part, input: cutInput(part.input, ofCall) };
    if (part.type === "tool-result") return { ...part, output: cutOutput(part.output, ofCall) };
    return "text" in part ? { ...part, text: cut(part.text, most) } : part;
  });
}

/** Returns the latest rows that fit into so many characters. Each row is a list of messages. */
export function fitted(rows: ModelMessage[][], characters: number): ModelMessage[][] {
  let most = Infinity;
  let kept = rows.map((row) => shortened(row));
  while (sizeOf(kept.flat()) > characters && most > PART_MIN_CHARACTERS) {
    most = Math.max(Math.floor(Math.min(most, characters) / 2), PART_MIN_CHARACTERS);
    kept = rows.map((row) => shortened(row, most));
  }
  let left = characters;
  return kept.slice(kept.findLastIndex((row) => (left -= sizeOf(row)) < 0) + 1);
}

/** Replaces each file with a note, also in the results of tools. */
export function withoutFiles(messages: ModelMessage[]): ModelMessage[] {
  return mapParts(messages, (part) => {
    if (part.type === "file") return unreadable(part.filename);
    if (part.type !== "tool-result" || part.output.type !== "content") return part;
    const value = part.output.value.map((it) => (it.type === "text" ? it : unreadable("result")));
    return { ...part, output: { ...part.output, value } };
  });
}

export function mapParts(
  messages: ModelMessage[],
  map: (part: Content) => Content,
): ModelMessage[] {
  return messages.map((message) => {
    const { content } = message;
    if (typeof content === "string") return message;
    return { ...message, content: content.map(map) } as ModelMessage;
  });
}

/** Providers demand that an input stays an object. */
function cutInput(input: unknown, most: number): unknown {
  if (!isRecord(input) || JSON.stringify(input).length <= most) return input;
  const cutText = (_: string, value: unknown): unknown =>
    typeof value === "string" ? cut(value, Math.floor(most / 2)) : value;
  const text = JSON.stringify(input, cutText);
  return text.length <= most ? JSON.parse(text) : { input: cut(JSON.stringify(input), most) };
}

function cutOutput(output: Output, most: number): Output {
  if (output.type === "execution-denied") return output;
  if (output.type === "content") {
    const cutText = <T extends { type: string }>(it: T): T =>
      "text" in it ? { ...it, text: cut(String(it.text), most) } : it;
    return { ...output, value: output.value.map(cutText) };
  }
  const text =
    typeof output.value === "string" ? output.value : JSON.stringify(output.value ?? null);
  if (text.length <= most) return output;
  return { type: output.type.startsWith("error") ? "error-text" : "text", value: cut(text, most) };
}
