// Converts the parts of answers to the messages that a model gets.

import type { ModelMessage, Tool, UIMessage } from "ai";

import type { MessageRow } from "../chat/rows.js";
import { toMessage, wellFormedTurns } from "../chat/turns.js";
import { approvalOf, failed, isRecord, type Part } from "../parts.js";
import type { Context } from "./options.js";
import { mapParts } from "./shorten.js";

const UNREADABLE = { type: "text", value: "(The tool has run, but its result is lost.)" } as const;
/** The fields of metadata that hold only for one prompt, or refer to what a provider has stored. */
const BOUND = /signature|redacted|encrypted|item_?id|reasoning_?details|^citations$|^caller$/i;
const METADATA = ["providerMetadata", "callProviderMetadata", "resultProviderMetadata"];

export function toModelMessages({ ai, tools }: Context, parts: Part[]): Promise<ModelMessage[]> {
  const message = { role: "assistant", parts: wellFormedTurns(parts.map(settled)) };
  return ai.convertToModelMessages([message as UIMessage], { tools });
}

/** Returns an earlier answer without its files. Its job is over, whatever its row says. */
export function earlierAnswer(context: Context, row: MessageRow): Promise<ModelMessage[]> {
  const { parts } = toMessage({ ...row, stopped: true });
  const tolerant = Object.entries(context.tools).map(
    ([name, it]) => [name, tolerating(it)] as const,
  );
  const kept = unbound(parts.filter(({ type }) => !/file$|^steering/.test(type)));
  return toModelMessages({ ...context, tools: Object.fromEntries(tolerant) }, kept);
}

/**
 * Leaves out signed reasoning, signatures, the ids of items, and the calls that a provider has run
 * itself. Other reasoning stays, because some providers demand it beside a call.
 */
export function unbound(parts: Part[]): Part[] {
  return parts.flatMap((part) => {
    if (part.providerExecuted) return [];
    const bound = METADATA.filter((name) => isBound(part[name]));
    if (bound.length > 0 && /^(reasoning|custom)/.test(part.type)) return [];
    return {
      ...part,
      ...Object.fromEntries(bound.map((name) => [name, unboundFields(part[name])])),
    };
  });
}

/** Gives all calls ids that each provider accepts: nine letters and digits, and none twice. */
export function withPlainIds(messages: ModelMessage[]): ModelMessage[] {
  const ids = new Map<string, string>();
  let calls = 0;
  return mapParts(messages, (part) => {
    if (part.type === "tool-call" && !part.providerExecuted) {
      ids.set(part.toolCallId, `call${String((calls += 1)).padStart(5, "0")}`);
    }
    if (!("toolCallId" in part)) return part;
    return { ...part, toolCallId: ids.get(part.toolCallId) ?? part.toolCallId };
  });
}

function isBound(metadata: unknown): boolean {
  if (!isRecord(metadata)) return false;
  return Object.entries(metadata).some(([name, value]) => BOUND.test(name) || isBound(value));
}

function unboundFields(metadata: unknown): unknown {
  if (!isRecord(metadata)) return metadata;
  const kept = Object.entries(metadata).filter(([name]) => !BOUND.test(name));
  return Object.fromEntries(kept.map(([name, value]) => [name, unboundFields(value)]));
}

/** A result that its tool cannot convert, as after a deploy, must not fail all later questions. */
function tolerating(tool: Tool): Tool {
  if (!tool.toModelOutput) return tool;
  const toModelOutput: Tool["toModelOutput"] = async (call) => {
    try {
      return (await tool.toModelOutput?.(call)) ?? UNREADABLE;
    } catch {
      return UNREADABLE;
    }
  };
  return { ...tool, toModelOutput };
}

/** Removes the approval of a call, so that the AI SDK does not act on it. */
function settled(part: Part): Part {
  const approval = approvalOf(part);
  if (!approval || part.providerExecuted) return part;
  if (approval.approved !== false) return { ...part, approval: undefined };
  return failed(part, `The call was denied. ${approval.reason ?? ""}`.trim());
}
