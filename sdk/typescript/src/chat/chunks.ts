// Turns the successive states of a message into the chunks that make `useChat` show them.

import { approvalOf, defined, isRecord, stepStart, type ChatMessage, type Part } from "../parts.js";

/** Remembers what `useChat` shows, and sends the difference. */
export class ChunkWriter {
  #parts: Part[];
  #metadata: unknown;
  /** The parts before this position are not from this stream, or a reset has closed them. */
  #firstOpen: number;

  /** `shown` is the message that the stream continues. */
  constructor(
    private readonly send: (chunk: Part) => void,
    shown?: ChatMessage,
  ) {
    this.#parts = shown?.parts.map((part) => ({ ...part })) ?? [];
    this.#firstOpen = this.#parts.length;
  }

  /** Parts before the last `step-start` can only be updated, because no chunk takes them back. */
  show({ parts, metadata }: ChatMessage): void {
    const fixed = stepStart(this.#parts);
    if (fixed > 0 && parts[fixed - 1]?.type !== "step-start") {
      // Another attempt has not begun that step, which stays nevertheless.
      const same = this.#parts.findIndex(({ type }, at) => type !== parts[at]?.type);
      const rest = parts.slice(same).filter(({ type }) => type !== "step-start");
      parts = [...parts.slice(0, same), ...this.#parts.slice(same, fixed), ...rest];
    }
    const changes = (old: Part, at: number): Part[] | undefined =>
      parts[at] && update(old, parts[at], at, at >= this.#firstOpen);
    if (this.#parts.some((old, at) => at >= fixed && !changes(old, at))) {
      this.send({ type: "reset-step" });
      this.#parts.length = this.#firstOpen = fixed;
    }
    parts.forEach((part, at) => {
      const old = this.#parts[at];
      const chunks = old ? changes(old, at) : create(part, at);
      for (const chunk of chunks ?? []) this.send(defined(chunk));
      if (chunks) this.#parts[at] = part;
    });
    if (metadata != null && !isEqual(metadata, this.#metadata)) {
      this.send({ type: "message-metadata", messageMetadata: (this.#metadata = metadata) });
    }
  }
}

/** Returns the chunks of a new part. */
function create(part: Part, at: number): Part[] {
  const { type, id = String(at), providerMetadata } = part;
  if (type === "step-start") return [{ type: "start-step" }];
  if (isText(part)) return [{ type: `${type}-start`, id, providerMetadata }, ...grow(part, at, "")];
  if (part.toolCallId === undefined) return [part];
  if (part.state !== "input-streaming") return stages(part);
  const start = { type: "tool-input-start", ...call(part), inputEncoding: part.inputEncoding };
  return [start, ...growInput(part, "")];
}

/** Returns the chunks that turn one part into the other, or undefined if none can. */
function update(old: Part, part: Part, at: number, isOpen: boolean): Part[] | undefined {
  if (isEqual(old, part)) return [];
  if (old.type !== part.type || old.id !== part.id || old.toolCallId !== part.toolCallId) return;
  if (isText(part)) {
    const [before, now] = [old.text as string, part.text as string];
    const grows = isOpen && old.state === "streaming" && now.startsWith(before);
    return grows ? grow(part, at, before) : undefined;
  }
  if (part.toolCallId === undefined) {
    return part.type.startsWith("data-") && part.id != null ? [part] : undefined;
  }
  if (part.state === "input-streaming") {
    const [before = "", now = ""] = [old.rawInput, part.rawInput] as (string | undefined)[];
    const grows = isOpen && old.state === part.state && now.startsWith(before);
    return grows ? growInput(part, before) : undefined;
  }
  const [before, now] = [old.state === "input-streaming" ? [] : stages(old), stages(part)];
  if (before.length === 0) return now;
  if (now.length === 1 || !isEqual(old.input, part.input)) return;
  // The last stage sets the state, also if another attempt takes the call back to an earlier one.
  const first = now.findIndex((chunk, stage) => stage > 0 && !isEqual(chunk, before[stage]));
  return now.slice(first);
}

function isText({ type }: Part): boolean {
  return type === "text" || type === "reasoning";
}

function grow(part: Part, at: number, before: string): Part[] {
  const { type, id = String(at), providerMetadata, citations } = part;
  const delta = (part.text as string).slice(before.length);
  const end = { type: `${type}-end`, id, providerMetadata, citations };
  return [
    ...(delta ? [{ type: `${type}-delta`, id, delta, providerMetadata }] : []),
    ...(part.state === "streaming" ? [] : [end]),
  ];
}

function growInput({ toolCallId, rawInput = "" }: Part, before: string): Part[] {
  const inputTextDelta = (rawInput as string).slice(before.length);
  return inputTextDelta ? [{ type: "tool-input-delta", toolCallId, inputTextDelta }] : [];
}

/** Returns the fields of a chunk that begins a call. */
function call(part: Part): object {
  const { type, toolCallId, title, toolMetadata, providerExecuted } = part;
  const name =
    type === "dynamic-tool"
      ? { toolName: part.toolName, dynamic: true }
      : { toolName: type.slice("tool-".length) };
  const providerMetadata = part.callProviderMetadata;
  return { toolCallId, ...name, title, toolMetadata, providerExecuted, providerMetadata };
}

/** Returns a chunk for the input of a call, and one for each further state that it has reached. */
function stages(part: Part): Part[] {
  const { toolCallId, input, state, output, preliminary, errorText, toolMetadata } = part;
  const chunks: Part[] = [{ type: "tool-input-available", ...call(part), input }];
  const approval = approvalOf(part);
  if (approval) {
    const { id: approvalId, approved, reason, requestReason, descriptor, ...others } = approval;
    const request = { ...others, approvalDescriptor: descriptor, reason: requestReason };
    chunks.push({ ...request, type: "tool-approval-request", approvalId, toolCallId });
    const response = { type: "tool-approval-response", approvalId, approved, reason };
    if (approved !== undefined) chunks.push(response);
  }
  if ((state as string).startsWith("output-")) {
    const { providerExecuted, resultProviderMetadata: providerMetadata } = part;
    const result = { output, preliminary, errorText, toolMetadata };
    const type = `tool-${state as string}`;
    chunks.push({ type, toolCallId, ...result, providerExecuted, providerMetadata });
  }
  return chunks;
}

/** Compares JSON values. The order of fields does not count, because JSONB changes it. */
function isEqual(first: unknown, second: unknown): boolean {
  if (first === second) return true;
  if (Array.isArray(first) && Array.isArray(second)) {
    return first.length === second.length && first.every((each, at) => isEqual(each, second[at]));
  }
  if (!isRecord(first) || !isRecord(second)) return false;
  return Object.keys({ ...first, ...second }).every((name) => isEqual(first[name], second[name]));
}
