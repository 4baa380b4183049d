// Runs one call of a tool as a step.

import type { ModelMessage, Tool } from "ai";

import { DuetError, Reject, RetryLater } from "../errors.js";
import { describe, isA } from "../failure.js";
import { Job } from "../job.js";
import { failed, type Part } from "../parts.js";
import { jsonWithBytes, repaired } from "../values.js";
import type { StoredAnswer } from "./answer.js";
import type { Context } from "./model.js";

/** The name of a step has at most 256 bytes, so a longer id of a call is cut. */
const ID_MAX_CHARACTERS = 64;
/** The rest of the text of a tool's error is left out. */
const ERROR_MAX_CHARACTERS = 2000;

export interface ToolCall {
  /** The position of its part in the answer. */
  at: number;
  idempotencyKey: string;
  /** The model's input, if the part does not have all that the schema makes of it. */
  rawInput: unknown;
  prompt: () => Promise<ModelMessage[]>;
}

/** Stores the result of a call with its writes, or else its error without them. */
export async function runTool(
  context: Context,
  answer: StoredAnswer,
  call: ToolCall,
): Promise<void> {
  const part = answer.message.parts[call.at] as Part;
  const name = `tool:${repaired(String(part.toolCallId).slice(0, ID_MAX_CHARACTERS))}`;
  let [hasBegun, hasReturned] = [false, false];
  try {
    await answer.step(name, async () => {
      const messages = await call.prompt();
      context.job.signal.throwIfAborted();
      hasBegun = true;
      const result = await execute(context, part, call, messages);
      hasReturned = true;
      const output: unknown = JSON.parse(jsonWithBytes(result ?? null), (_, value: unknown) =>
        typeof value === "string" ? repaired(value) : value,
      );
      return { changed: { [call.at]: { ...part, state: "output-available", output } } };
    });
  } catch (error) {
    const { lease, steps } = Job.internals(context.job);
    await steps.postpone(error);
    if (!hasBegun || context.job.signal.aborted || endsAttempt(error)) throw error;
    const reason = isA(error, Error) ? String(error.message) : describe(error);
    const text = hasReturned ? `The tool has run, but nothing could be stored: ${reason}` : reason;
    const shown = repaired(text.slice(0, ERROR_MAX_CHARACTERS)) || "The tool has failed.";
    // If a stopping worker returned the job here, the next one would call the tool again.
    lease.stopsBetweenSteps = false;
    await answer.step(name, () => ({ changed: { [call.at]: failed(part, shown) } }));
    lease.stopsBetweenSteps = true;
  }
}

function endsAttempt(error: unknown): boolean {
  if (isA(error, DuetError)) return error.retryable || error.maybeApplied;
  return isA(error, RetryLater) || isA(error, Reject);
}

async function execute(
  { ai, job, tools }: Context,
  part: Part,
  { idempotencyKey, rawInput }: ToolCall,
  messages: ModelMessage[],
): Promise<unknown> {
  const name = (part.toolName as string | undefined) ?? part.type.slice("tool-".length);
  const tool: Tool | undefined = tools[name];
  if (!tool?.execute) throw new Error(`The tool ${name} cannot run in the worker.`);
  const parsed =
    rawInput === undefined ? undefined : await ai.asSchema(tool.inputSchema).validate?.(rawInput);
  if (parsed?.success === false) throw parsed.error;
  const context = { job, idempotencyKey };
  const toolCallId = part.toolCallId as string;
  const options = { ...context, context, toolCallId, messages, abortSignal: job.signal };
  let result: unknown = tool.execute(parsed ? parsed.value : structuredClone(part.input), options);
  if (Symbol.asyncIterator in Object(result)) {
    const results = result as AsyncIterable<unknown>;
    result = undefined;
    for await (const each of results) result = each;
  }
  return result;
}
