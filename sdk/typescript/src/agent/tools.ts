// Runs one call of a tool as a step.

import type { FlexibleSchema, ModelMessage, Tool } from "ai";

import { DuetError, hasUnknownOutcome, Reject } from "../errors.js";
import { describe, isA } from "../failure.js";
import { Job } from "../job.js";
import { approvalOf, defined, failed, type Part } from "../parts.js";
import { jsonWithBytes } from "../values.js";
import { Stopped, type StoredAnswer } from "./answer.js";
import { causesOf, isVerdict } from "./failures.js";
import { wellFormed } from "./model.js";
import { classOf, note } from "./notes.js";
import type { Context, Settings } from "./options.js";

/** The name of a step has at most 256 bytes, so a longer id of a call is cut. */
const ID_MAX_CHARACTERS = 64;
/** The rest of the text of a tool's error is left out. */
const ERROR_MAX_CHARACTERS = 2000;
/**
 * The SQLSTATEs of a statement that does not fit the schema: an unknown or ill-typed name, but not
 * a missing privilege, and a column that demands a value.
 */
const SCHEMA_STATES = /^(42(?!501)|3F000|23502)/;

/** The settings of a turn, with the messages that its model has got. */
export type ToolSettings = Settings & { messages: ModelMessage[] };

export interface ToolCall {
  /** The position of its part in the answer. */
  at: number;
  idempotencyKey: string;
  /** The input as the model has written it, unless only the parsed one is stored. */
  rawInput: unknown;
  settings: () => Promise<ToolSettings>;
}

/** Returns a call in the form that the AI SDK gives to its callbacks. */
export function callOf(part: Part): Part & { toolName: string; toolCallId: string } {
  const { type, toolCallId, input, providerExecuted } = part;
  const toolName = (part.toolName as string | undefined) ?? type.slice("tool-".length);
  const flags = defined({ providerExecuted, dynamic: type === "dynamic-tool" || undefined });
  return { type: "tool-call", toolCallId: toolCallId as string, toolName, input, ...flags };
}

/** Stores the result of a call with its writes, or else its error without them. */
export async function runTool(
  context: Context,
  answer: StoredAnswer,
  call: ToolCall,
): Promise<void> {
  const part = answer.message.parts[call.at] as Part;
  const name = `tool:${String(part.toolCallId).slice(0, ID_MAX_CHARACTERS).toWellFormed()}`;
  const tool = callOf(part).toolName;
  let [hasBegun, hasReturned, began] = [false, false, 0];
  try {
    await answer.step(name, async () => {
      const settings = await call.settings();
      if (await answer.isStopped()) throw new Stopped();
      context.job.signal.throwIfAborted();
      [hasBegun, began] = [true, performance.now()];
      const approvedBy = answer.message.decidedBy?.[approvalOf(part)?.id ?? ""];
      const result = await execute(context, part, { ...call, approvedBy }, settings);
      hasReturned = true;
      note(context, began, { tool });
      const output = wellFormed(result, jsonWithBytes);
      return { changed: { [call.at]: { ...part, state: "output-available", output } } };
    });
  } catch (error) {
    const { lease, steps } = Job.internals(context.job);
    await steps.postpone(error);
    if (!hasBegun || context.job.signal.aborted || endsAttempt(error)) throw error;
    const subject = `the tool ${tool}`;
    const misfits = (cause: Record<string, unknown>): boolean =>
      lease.refusedSteps.has(cause) && SCHEMA_STATES.test(String(cause.sqlstate));
    if (context.options.deadLetterOnSchemaError && causesOf(error).some(misfits)) {
      throw new Reject(`a write of ${subject} does not fit the schema`, { cause: error });
    }
    lease.report(subject, error);
    const reason = isA(error, Error) ? String(error.message) : describe(error);
    const text = hasReturned ? `The tool has run, but nothing could be stored: ${reason}` : reason;
    const shown = text.slice(0, ERROR_MAX_CHARACTERS).toWellFormed() || "The tool has failed.";
    // If a stopping worker returned the job here, the next one would call the tool again.
    lease.stopsBetweenSteps = false;
    await answer.step(name, () => {
      note(context, began, { tool, error: classOf(error) });
      return { changed: { [call.at]: failed(part, shown) } };
    });
    lease.stopsBetweenSteps = true;
  }
}

function endsAttempt(error: unknown): boolean {
  if (isA(error, DuetError)) return error.retryable || hasUnknownOutcome(error);
  return isVerdict(error);
}

async function execute(
  context: Context,
  part: Part,
  { idempotencyKey, rawInput, approvedBy }: ToolCall & { approvedBy?: string },
  settings: ToolSettings,
): Promise<unknown> {
  const [{ job, tools }, { toolName, toolCallId }] = [context, callOf(part)];
  const tool: Tool | undefined = tools[toolName];
  if (!tool?.execute) throw new Error(`The tool ${toolName} cannot run in the worker.`);
  let input = structuredClone(part.input);
  if (rawInput !== undefined) {
    const refine = settings.experimental_refineToolInput?.[toolName] ?? ((it: unknown) => it);
    input = await refine(await parsed(context, tool.inputSchema, structuredClone(rawInput)));
  }
  const own = defined({ job, idempotencyKey, approvedBy });
  const given = (settings.toolsContext as Record<string, object> | undefined)?.[toolName];
  // A schema may describe only the given fields, or the agent's too.
  const checked = await parsed(context, tool.contextSchema, given).catch(
    () => given && parsed(context, tool.contextSchema, { ...given, ...own }),
  );
  const { messages, experimental_sandbox } = settings;
  const options = { ...own, toolCallId, messages, experimental_sandbox, abortSignal: job.signal };
  let result: unknown = tool.execute(input, {
    ...options,
    context: { ...(checked as object), ...own },
  });
  if (Symbol.asyncIterator in Object(result)) {
    const results = result as AsyncIterable<unknown>;
    result = undefined;
    for await (const each of results) result = each;
  }
  return result;
}

async function parsed(
  { ai }: Context,
  schema: FlexibleSchema<unknown> | undefined,
  value: unknown,
): Promise<unknown> {
  const result = schema && (await ai.asSchema(schema).validate?.(value));
  if (result?.success === false) throw result.error;
  return result ? result.value : value;
}
