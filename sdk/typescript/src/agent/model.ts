// One call of the model. The AI SDK checks the inputs and decides on approvals, but runs no tool.

import type { ModelMessage, TextStreamPart, Tool, ToolSet, UIMessage } from "ai";

import type { MessageRow } from "../chat/table.js";
import { wellFormedTurns } from "../chat/turns.js";
import { Reject, RetryLater } from "../errors.js";
import type { Job } from "../job.js";
import { approvalOf, failed, isRecord, type ChatMessage, type Part } from "../parts.js";
import { after, onAbort } from "../waiting.js";
import type { Library } from "./library.js";
import { valueFor, type Options } from "./options.js";

/** What the calls of one run of a job share. */
export interface Context {
  ai: Library;
  job: Job<MessageRow>;
  options: Options;
  tools: ToolSet;
}

/** The statuses below 500 after which another attempt can succeed. */
const TRANSIENT_STATUSES = [408, 409, 429];
/** The providers' own finish reasons that report a failure. Others, such as `eos`, do not. */
const FAILED_FINISH = /error|abort|cancel|fail|timeout|insufficient/i;
const UNREADABLE = { type: "text", value: "(The tool has run, but its result is lost.)" } as const;
const harmless = new WeakSet<Error>();

/** Marks an error whose own text users may see. */
export function showable(error: Error): Error {
  harmless.add(error);
  return error;
}

export function textForUser(error: unknown): string {
  return harmless.has(error as Error) ? (error as Error).message : "the agent has failed";
}

export async function toPrompt(
  { ai, tools }: Context,
  history: ChatMessage[],
  answer: ChatMessage,
): Promise<ModelMessage[]> {
  const convert = (messages: ChatMessage[], known: ToolSet): Promise<ModelMessage[]> => {
    const turns = messages.map((it) => ({ ...it, parts: wellFormedTurns(it.parts.map(settled)) }));
    return ai.convertToModelMessages(turns as UIMessage[], { tools: known });
  };
  const tolerant = Object.entries(tools).map(([name, tool]) => [name, tolerating(tool)] as const);
  const earlier = await convert(history, Object.fromEntries(tolerant));
  return [...earlier, ...(await convert([answer], tools))];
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

export class ModelCall {
  /** By the ids of calls, the model's inputs from which a schema has made more than JSON. */
  readonly rawInputs: Record<string, unknown> = {};
  /** The finish reason if the model was cut off, such as `length`. Its calls must not run then. */
  cutBy: string | undefined;
  readonly #rawByParsed = new Map<unknown, unknown>();
  /** By the model's id, that of the latest call which has had it. */
  readonly #ids = new Map<string, string>();
  /** The ids of the calls whose inputs have ended. */
  readonly #complete = new Set<string>();

  constructor(private readonly context: Context) {}

  /** Yields the chunks of one turn. Throws unless the model finishes it. */
  async *chunks(messages: ModelMessage[]): AsyncGenerator<{ type: string }> {
    const { ai, job, options, tools } = this.context;
    const ending = new AbortController();
    const stalled = showable(new Error(`the model has sent nothing for ${options.stallSeconds} s`));
    const ignoreJob = onAbort(job.signal, (reason) => ending.abort(reason));
    let stopTimer: (() => void) | undefined;
    try {
      const reader = (await this.#start(messages, ending.signal)).getReader();
      for (let isFinished = false; ;) {
        const { value: part } = await new Promise<{ value?: TextStreamPart<ToolSet> }>(
          (resolve, reject) => {
            stopTimer = after(options.stallSeconds, () => reject(stalled));
            reader.read().then(resolve, (error: unknown) => reject(this.#failure(error)));
          },
        );
        stopTimer?.();
        if (!part && isFinished) return;
        this.#note(part);
        const chunk = ai.toUIMessageChunk(part, { tools, sendSources: true });
        if (chunk) yield this.#withOwnId(chunk);
        if (part.type === "tool-call") this.#noteCall(part.toolCallId, part.input);
        isFinished ||= part.type === "finish";
      }
    } finally {
      stopTimer?.();
      ignoreJob();
      ending.abort();
    }
  }

  async #start(
    messages: ModelMessage[],
    abortSignal: AbortSignal,
  ): Promise<ReadableStream<TextStreamPart<ToolSet>>> {
    const { ai, job, options, tools } = this.context;
    const declared = Object.entries(tools).map(([name, it]) => [name, this.#declared(it)]);
    return ai.streamText({
      // The consumer group repeats a failed attempt, and the worker reports its error.
      maxRetries: 0,
      onError: () => undefined,
      ...(await valueFor(job, options.settings)),
      model: await valueFor(job, options.model),
      instructions: await valueFor(job, options.instructions),
      tools: Object.fromEntries(declared) as ToolSet,
      toolApproval: options.toolApproval,
      stopWhen: () => true,
      messages,
      abortSignal,
    }).stream;
  }

  /** Returns a tool that cannot run, and whose schema remembers the inputs that it has parsed. */
  #declared(tool: Tool): object {
    const { ai } = this.context;
    const schema = ai.asSchema<unknown>(tool.inputSchema);
    const inputSchema = ai.jsonSchema(() => schema.jsonSchema, {
      validate: async (value) => {
        const result = (await schema.validate?.(value)) ?? { success: true, value };
        if (result.success && !isJson(result.value)) this.#rawByParsed.set(result.value, value);
        return result;
      },
    });
    return { ...tool, inputSchema, execute: undefined };
  }

  /** Renames a call whose id an earlier call of this turn has, because it would replace that. */
  #withOwnId(chunk: Part): Part {
    const { type, toolCallId: given } = chunk;
    if (typeof given !== "string") return chunk;
    const id = this.#ids.get(given) ?? given;
    const isNext = type.startsWith("tool-input-") && this.#complete.has(id);
    this.#ids.set(given, isNext ? `${given}_${this.#complete.size}` : id);
    return { ...chunk, toolCallId: this.#ids.get(given) };
  }

  #noteCall(given: string, input: unknown): void {
    const id = this.#ids.get(given) ?? given;
    this.#complete.add(id);
    if (this.#rawByParsed.has(input)) this.rawInputs[id] = this.#rawByParsed.get(input);
  }

  #note(part: TextStreamPart<ToolSet> | undefined): asserts part {
    if (!part) throw this.#failure("its stream has no end");
    if (part.type === "error") throw this.#failure(part.error);
    if (part.type === "abort") throw this.#failure(part.reason);
    if (part.type !== "finish") return;
    const { finishReason: reason, rawFinishReason: raw } = part;
    // The AI SDK makes a finish up if the provider has sent none.
    const isBroken = reason === "other" && (!raw || FAILED_FINISH.test(raw));
    if (reason === "error" || isBroken) throw this.#failure(raw ?? "no finish");
    if (reason !== "stop" && reason !== "tool-calls") this.cutBy = reason;
  }

  /** Returns the error that ends the attempt. Only its cause has the provider's details. */
  #failure(cause: unknown): Error {
    const { APICallError, RetryError } = this.context.ai;
    const last = RetryError.isInstance(cause) ? cause.lastError : cause;
    if (last instanceof RetryLater || last instanceof Reject) return last;
    const { statusCode: status = 0, responseHeaders } = APICallError.isInstance(last) ? last : {};
    if (status < 400) return showable(new Error("the model has failed", { cause }));
    const seconds = Number(responseHeaders?.["retry-after"]);
    if (status === 429 && seconds > 0) return new RetryLater(seconds);
    const Class = status < 500 && !TRANSIENT_STATUSES.includes(status) ? Reject : Error;
    return showable(new Class(`the model's server responded with HTTP ${status}`, { cause }));
  }
}

/** Returns true if a value is the same after it has been stored. */
function isJson(value: unknown): boolean {
  if (Array.isArray(value)) return value.every(isJson);
  if (!isRecord(value)) return !["bigint", "function"].includes(typeof value);
  return Object.getPrototypeOf(value) === Object.prototype && Object.values(value).every(isJson);
}
