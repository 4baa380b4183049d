// Makes the settings of `streamText` work across turns, each of which is a call of its own.

import type { LanguageModel, ModelMessage, PrepareStepFunction, ToolSet } from "ai";

import { isA } from "../failure.js";
import { defined, isRecord, textOf, type Part, type Usage } from "../parts.js";
import { Decline } from "./failures.js";
import { valueFor, type Context, type Settings } from "./options.js";
import type { Prompt } from "./prompt.js";
import { callOf, type ToolSettings } from "./tools.js";

type Input = Parameters<PrepareStepFunction<ToolSet>>[0];
type Prepared = NonNullable<Awaited<ReturnType<PrepareStepFunction<ToolSet>>>>;

/** What `prepareStep` needs of an earlier turn. */
export interface TurnRecord {
  /** Its position in the answer, from 0. */
  number?: number;
  /** True if `prepareStep` has returned something that also holds for later turns. */
  hasLastingSettings?: boolean;
  usage?: Usage;
}

const RUNS_TOOLS = "has no effect, because the agent runs the tools itself";
const OWN_OPTION = "has no effect; pass it to chatAgent itself";
const OWN_PROMPT = "has no effect, because the messages come from the table";
const EACH_TURN = "is called after each turn, and gets only that turn";
/** The settings that cannot work as in `streamText`. */
const UNFIT: Record<string, string> = {
  model: OWN_OPTION,
  tools: OWN_OPTION,
  toolApproval: OWN_OPTION,
  instructions: OWN_OPTION,
  messages: OWN_PROMPT,
  prompt: OWN_PROMPT,
  experimental_steering: OWN_PROMPT,
  stopWhen: "has no effect; use maxTurns",
  abortSignal: "has no effect; stop the chat instead",
  toolCallConcurrency: RUNS_TOOLS,
  experimental_toolCallers: RUNS_TOOLS,
  onToolExecutionStart: RUNS_TOOLS,
  onToolExecutionEnd: RUNS_TOOLS,
  experimental_onToolCallStart: RUNS_TOOLS,
  experimental_onToolCallFinish: RUNS_TOOLS,
  "timeout.toolMs": RUNS_TOOLS,
  "timeout.tools": RUNS_TOOLS,
  onEnd: EACH_TURN,
  onFinish: EACH_TURN,
};

/** Returns the settings for a job. Warns once for each agent of those that cannot work. */
export async function settingsFor({ job, options, warned }: Context): Promise<Settings> {
  const settings = (await valueFor(job, options.settings)) ?? {};
  for (const [name, problem] of Object.entries(UNFIT)) {
    const field = (of: unknown, key: string): unknown => (isRecord(of) ? of[key] : undefined);
    if (name.split(".").reduce(field, settings) === undefined || warned.has(name)) continue;
    warned.add(name);
    console.warn(`duetdb: the setting ${name} of chatAgent ${problem}`);
  }
  return settings;
}

/** Calls `prepareStep` as the loop of `streamText` would, for the turns with one prompt. */
export class Preparation {
  /** True if the latest call has returned something that also holds for later turns. */
  hasLastingSettings = false;
  #lasting: Pick<Prepared, "instructions" | "toolsContext" | "runtimeContext"> = {};
  /** The messages that it has returned, and the number of the answer's messages at that time. */
  #replaced: { messages: ModelMessage[]; responses: number } | undefined;
  #nextNumber = 0;

  constructor(
    private readonly context: Context,
    readonly prompt: Prompt,
    private readonly turns: TurnRecord[],
  ) {}

  /** Returns the settings of the turn after these parts. */
  async prepare(parts: Part[], settings: Settings, model: LanguageModel): Promise<Prepared> {
    await this.#catchUp(parts, settings);
    const prepared = await this.#call(parts, settings, model);
    return { ...prepared, ...this.#lasting, messages: await this.#messages(parts) };
  }

  /** Returns what the tools of the last turn in these parts get. */
  async forTools(parts: Part[]): Promise<ToolSettings> {
    const settings = await settingsFor(this.context);
    await this.#catchUp(parts, settings);
    const messages = await this.#messages(parts.slice(0, turnStarts(parts).at(-1)));
    return { ...settings, ...this.#lasting, messages };
  }

  /** Repeats the calls of an earlier run whose results last. Those need not be JSON. */
  async #catchUp(parts: Part[], settings: Settings): Promise<void> {
    const { job, options } = this.context;
    for (const { number = 0, hasLastingSettings, usage } of this.turns) {
      if (!hasLastingSettings || number < this.#nextNumber) continue;
      const before = parts.slice(0, turnStarts(parts)[number]);
      let model: LanguageModel = usage?.model ?? "";
      try {
        model = await valueFor(job, options.model);
      } catch (error) {
        // That declines a new call of the model, but not the tools of an earlier one.
        if (!isA(error, Decline)) throw error;
      }
      await this.#call(before, settings, model);
    }
  }

  async #call(parts: Part[], settings: Settings, model: LanguageModel): Promise<Prepared> {
    const { job, options } = this.context;
    const { initial, response } = await this.prompt.messages(parts);
    const given = (await valueFor(job, options.instructions)) ?? settings.system;
    const steps = await this.#steps(parts);
    const input = {
      model,
      steps,
      stepNumber: steps.length,
      instructions: given,
      initialInstructions: given,
      messages: await this.#messages(parts),
      initialMessages: initial,
      responseMessages: response,
      toolsContext: settings.toolsContext ?? {},
      runtimeContext: settings.runtimeContext ?? {},
      experimental_sandbox: settings.experimental_sandbox,
      ...this.#lasting,
    };
    const prepared = (await settings.prepareStep?.(input as Input)) ?? {};
    const { system, instructions = system, toolsContext, runtimeContext, messages } = prepared;
    const lasting = defined({ instructions, toolsContext, runtimeContext });
    this.#lasting = { ...this.#lasting, ...lasting };
    if (messages) this.#replaced = { messages: [...messages], responses: response.length };
    this.hasLastingSettings = Boolean(messages) || Object.keys(lasting).length > 0;
    this.#nextNumber = steps.length + 1;
    return prepared;
  }

  async #messages(parts: Part[]): Promise<ModelMessage[]> {
    const { initial, response } = await this.prompt.messages(parts);
    const { messages = initial, responses = 0 } = this.#replaced ?? {};
    return [...messages, ...response.slice(responses)];
  }

  /** Returns the earlier turns as the steps of `streamText`, as far as the answer has them. */
  async #steps(parts: Part[]): Promise<unknown[]> {
    const starts = turnStarts(parts);
    const steps = starts.map(async (start, stepNumber) => {
      const own = parts.slice(start, starts[stepNumber + 1]);
      const { usage } = this.turns.findLast(({ number }) => number === stepNumber) ?? {};
      const { response: messages } = await this.prompt.messages(own);
      return { ...stepOf(own, usage), stepNumber, response: { messages, modelId: usage?.model } };
    });
    return Promise.all(steps);
  }
}

/** Returns the position of the first part of each turn. */
export function turnStarts(parts: Part[]): number[] {
  return parts.flatMap(({ type }, at) => (type === "step-start" ? at : []));
}

function stepOf(parts: Part[], usage: Usage | undefined): object {
  const said = parts.filter(({ type }) => type === "text" || type === "reasoning");
  const calls = parts.filter(({ toolCallId }) => toolCallId !== undefined);
  const outcomes = calls.flatMap((part): Part[] => {
    const { state, output, errorText: error } = part;
    if (state === "output-available") return [{ ...callOf(part), type: "tool-result", output }];
    return state === "output-error" ? [{ ...callOf(part), type: "tool-error", error }] : [];
  });
  const content = [
    ...said.map(({ type, text }) => ({ type, text })),
    ...calls.map(callOf),
    ...outcomes,
  ];
  const all = (type: string, dynamic?: boolean): Part[] =>
    content.filter((it: Part) => it.type === type && (dynamic ?? !!it.dynamic) === !!it.dynamic);
  const { inputTokens, outputTokens, cachedInputTokens, reasoningTokens } = usage ?? {};
  return {
    content,
    text: textOf({ parts }),
    reasoning: all("reasoning"),
    reasoningText:
      all("reasoning")
        .map(({ text }) => text)
        .join("") || undefined,
    toolCalls: all("tool-call"),
    staticToolCalls: all("tool-call", false),
    dynamicToolCalls: all("tool-call", true),
    toolResults: all("tool-result"),
    staticToolResults: all("tool-result", false),
    dynamicToolResults: all("tool-result", true),
    finishReason: calls.some(({ providerExecuted }) => !providerExecuted) ? "tool-calls" : "stop",
    usage: {
      inputTokens,
      outputTokens,
      totalTokens: usage && usage.inputTokens + usage.outputTokens,
      inputTokenDetails: { cacheReadTokens: cachedInputTokens },
      outputTokenDetails: { reasoningTokens },
    },
  };
}
