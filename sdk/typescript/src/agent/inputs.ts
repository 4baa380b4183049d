// Keeps the inputs that the model has written, so that the schema of a later deployment parses them.

import { approvalOf, isRecord, type Part } from "../parts.js";
import { json } from "../values.js";
import type { Context } from "./options.js";

/** Larger changes get no second copy of an input that they can do without. Steps have a limit. */
const COPIES_MAX_CHARACTERS = 250_000;

export interface RawInput {
  value: unknown;
  /** True if the schema has made more than JSON of it, so that the tool cannot run without it. */
  isNeeded: boolean;
}

/** What a step has beside the parsed inputs in its parts. */
export interface StoredInputs {
  /** By the ids of calls. */
  rawInputs: Record<string, unknown>;
  /** The ids of the calls whose parts have the model's input as it is. */
  sameInputs?: string[];
}

export function storedInputs(
  { ai }: Context,
  changed: Part[],
  inputs: Map<unknown, RawInput>,
): StoredInputs {
  const [copies, sameInputs] = [new Map<string, unknown>(), [] as string[]];
  let left = COPIES_MAX_CHARACTERS - json(changed).length;
  for (const part of changed) {
    const [id, raw] = [part.toolCallId as string, inputs.get(part.toolCallId)];
    if (!raw) continue;
    const isRaw = (input: unknown): boolean =>
      input !== undefined && ai.isDeepEqualData(JSON.parse(json(input)), raw.value);
    if (raw.isNeeded) copies.set(id, raw.value);
    else if (isRaw(inputOfApproval(part))) continue;
    else if (isRaw(part.input)) sameInputs.push(id);
    else if ((left -= json(raw.value).length) >= 0) copies.set(id, raw.value);
  }
  return { rawInputs: Object.fromEntries(copies), sameInputs };
}

/** Returns undefined if only the parsed input is left, as also in steps of release b694e21f. */
export function rawInputOf(part: Part, { rawInputs, sameInputs }: StoredInputs): unknown {
  const id = part.toolCallId as string;
  if (Object.hasOwn(rawInputs, id)) return rawInputs[id];
  return sameInputs?.includes(id) ? part.input : inputOfApproval(part);
}

/** An approval has the model's input if the schema has changed it. */
function inputOfApproval(part: Part): unknown {
  const approval = approvalOf(part);
  return approval && ("inputSchemaInput" in approval ? approval.inputSchemaInput : part.input);
}

/** Returns true if a value is the same after it has been stored. */
export function isJson(value: unknown): boolean {
  if (Array.isArray(value)) return value.every(isJson);
  if (!isRecord(value)) return !["bigint", "function"].includes(typeof value);
  return Object.getPrototypeOf(value) === Object.prototype && Object.values(value).every(isJson);
}
