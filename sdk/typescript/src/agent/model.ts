// One call of the model. The AI SDK checks the inputs and decides on approvals, but runs no tool.

import type { LanguageModelUsage, streamText, TextStreamPart, Tool, ToolSet } from "ai";

import { defined, DELTAS, type Part, type Usage } from "../parts.js";
import { json } from "../values.js";
import { after, onAbort } from "../waiting.js";
import { modelFailure, showable } from "./failures.js";
import { isJson, type RawInput } from "./inputs.js";
import type { Context } from "./options.js";
import { sizeOf } from "./shorten.js";

export type Request = Parameters<typeof streamText<ToolSet>>[0];
type Refine = (input: unknown) => unknown;

/** The providers' own finish reasons that report a failure. Others, such as `eos`, do not. */
const FAILED_FINISH = /error|abort|cancel|fail|timeout|insufficient/i;
/** For a call whose provider has reported no usage. */
const CHARACTERS_PER_TOKEN = 4;

export class ModelCall {
  /** By the ids of calls, the inputs as the model has written them. */
  readonly rawInputs = new Map<string, RawInput>();
  /** The finish reason if the model was cut off, such as `length`. Its calls must not run then. */
  cutBy: string | undefined;
  /** True if the provider has paused a long turn, which the next call continues. */
  isPaused = false;
  readonly #rawByParsed = new Map<unknown, RawInput | undefined>();
  /** By the model's id, that of the latest call which has had it. */
  readonly #ids = new Map<string, string>();
  /** The ids of the calls whose inputs have ended. */
  readonly #complete = new Set<string>();
  #hasStarted = false;
  #outputCharacters = 0;
  #reported: { model: string; usage: LanguageModelUsage } | undefined;

  constructor(
    private readonly context: Context,
    private readonly request: Request,
  ) {}

  /** Yields the chunks of one turn. Throws unless the model finishes it. */
  async *chunks(): AsyncGenerator<Part> {
    const { ai, job, options, tools } = this.context;
    const ending = new AbortController();
    const stalled = showable(new Error(`the model has sent nothing for ${options.stallSeconds} s`));
    const ignoreJob = onAbort(job.signal, (reason) => ending.abort(reason));
    let stopTimer: (() => void) | undefined;
    try {
      const reader = this.#start(ending.signal).getReader();
      for (let isFinished = false; ;) {
        const { value: part } = await new Promise<{ value?: TextStreamPart<ToolSet> }>(
          (resolve, reject) => {
            stopTimer = after(options.stallSeconds, () => reject(stalled));
            reader.read().then(resolve, (error: unknown) => reject(modelFailure(job, error)));
          },
        );
        stopTimer?.();
        if (!part && isFinished) return;
        this.#note(part);
        const chunk: Part | undefined = ai.toUIMessageChunk(part, { tools, sendSources: true });
        const delta = chunk?.[DELTAS[chunk.type] ?? ""];
        if (typeof delta === "string") this.#outputCharacters += delta.length;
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

  /** Gives the usage of a finished or stopped call to `onUsage`, and returns it. */
  async reportUsage(): Promise<Usage | undefined> {
    if (!this.#hasStarted) return undefined;
    const { model, messages = [], instructions = "" } = this.request;
    const { inputTokens, outputTokens, ...details } = this.#reported?.usage ?? {};
    const tokens = (characters: number): number => Math.ceil(characters / CHARACTERS_PER_TOKEN);
    const usage = defined<Usage>({
      model: this.#reported?.model || (typeof model === "string" ? model : model.modelId),
      inputTokens: inputTokens ?? tokens(sizeOf(messages) + json(instructions).length),
      outputTokens: outputTokens ?? tokens(this.#outputCharacters),
      cachedInputTokens:
        (details as LanguageModelUsage).inputTokenDetails?.cacheReadTokens || undefined,
      reasoningTokens:
        (details as LanguageModelUsage).outputTokenDetails?.reasoningTokens || undefined,
      estimated: inputTokens === undefined || outputTokens === undefined || undefined,
    });
    await this.context.options.onUsage?.({ ...usage }, this.context.job);
    return usage;
  }

  #start(abortSignal: AbortSignal): ReadableStream<TextStreamPart<ToolSet>> {
    const { tools = {}, experimental_refineToolInput: refiners = {} } = this.request;
    const declared = Object.entries(tools).map(([name, it]) => [name, this.#declared(it)] as const);
    const refining = Object.entries(refiners).map(
      ([name, it]) => [name, it && this.#refining(it)] as const,
    );
    this.#hasStarted = true;
    return this.context.ai.streamText({
      // The consumer group repeats a failed attempt, and the worker reports its error.
      maxRetries: 0,
      onError: () => undefined,
      ...this.request,
      tools: Object.fromEntries(declared),
      experimental_refineToolInput: Object.fromEntries(refining),
      stopWhen: () => true,
      abortSignal,
    }).stream;
  }

  /** Returns a tool that cannot run, and whose schema remembers the inputs that it has parsed. */
  #declared(tool: Tool): Tool {
    const { ai } = this.context;
    const schema = ai.asSchema<unknown>(tool.inputSchema);
    const inputSchema = ai.jsonSchema(() => schema.jsonSchema, {
      validate: async (value) => {
        const raw = wellFormed(value);
        const result = (await schema.validate?.(value)) ?? { success: true, value };
        if (result.success) {
          this.#rawByParsed.set(result.value, { value: raw, isNeeded: !isJson(result.value) });
        }
        return result;
      },
    });
    return { ...tool, inputSchema, execute: undefined };
  }

  #refining(refine: Refine): Refine {
    return async (parsed) => {
      const refined = await refine(parsed);
      this.#rawByParsed.set(refined, this.#rawByParsed.get(parsed));
      return refined;
    };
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
    const raw = this.#rawByParsed.get(input);
    if (raw) this.rawInputs.set(id, raw);
  }

  #note(part: TextStreamPart<ToolSet> | undefined): asserts part {
    const { job } = this.context;
    if (!part) throw modelFailure(job, "its stream has no end");
    if (part.type === "error") throw modelFailure(job, part.error);
    if (part.type === "abort") throw modelFailure(job, part.reason);
    if (part.type === "finish-step") {
      this.#reported = { model: part.response.modelId, usage: part.usage };
    }
    if (part.type !== "finish") return;
    const { finishReason: reason, rawFinishReason: raw } = part;
    // The AI SDK makes a finish up if the provider has sent none.
    const isBroken = reason === "other" && (!raw || FAILED_FINISH.test(raw));
    if (reason === "error" || reason === "interrupted" || isBroken)
      throw modelFailure(job, raw ?? "no finish");
    this.isPaused = raw === "pause_turn";
    if (reason !== "stop" && reason !== "tool-calls" && !this.isPaused) this.cutBy = reason;
  }
}

/** Replaces each half of a character in a value, because no column accepts one. */
export function wellFormed(value: unknown, stringify = json): unknown {
  return JSON.parse(stringify(value ?? null), (_, each: unknown) =>
    typeof each === "string" ? each.toWellFormed() : each,
  );
}
