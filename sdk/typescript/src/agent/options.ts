// The options of `chatAgent`.

import type { LanguageModel, streamText, ToolSet } from "ai";

import type { MessageRow, Tables } from "../chat/table.js";
import type { Job } from "../job.js";
import { ANY, checked, COUNT, either, FUNCTION, NUMBER, OBJECT, RECORD } from "../options.js";

type Call<T extends ToolSet> = Parameters<typeof streamText<T>>[0];
/** The options of `streamText` that the agent sets itself. */
type Own =
  | "model"
  | "tools"
  | "toolApproval"
  | "instructions"
  | "messages"
  | "prompt"
  | "stopWhen"
  | "abortSignal";

/** A value, or a function that is called in each run of a job. */
export type PerJob<T, R> = T | ((job: Job<R>) => T | Promise<T>);

/** The `context` in the second argument of a tool's `execute`. */
export type ToolContext<R = MessageRow> = {
  /** Its writes commit with the result of the call. */
  job: Job<R>;
  /** The same whenever this call is repeated, and different for any other call. */
  idempotencyKey: string;
};

export interface AgentOptions<T extends ToolSet = ToolSet, R = MessageRow> {
  tables: Tables;
  model: PerJob<LanguageModel, R>;
  tools?: PerJob<T, R>;
  /** As in `streamText`. */
  toolApproval?: Call<NoInfer<T>>["toolApproval"];
  instructions?: PerJob<Call<ToolSet>["instructions"], R>;
  /** Further options of `streamText`, such as `temperature`. */
  settings?: PerJob<Partial<Omit<Call<ToolSet>, Own>>, R>;
  /** The most calls of the model for one question. Default: 10. */
  maxTurns?: number;
  /** The most earlier messages that the model gets. Default: 20. */
  historyMessages?: number;
  /** The most characters of those, with the text of their files. Default: 200,000. */
  historyCharacters?: number;
  /** The time after which a request for approval is denied. Default: a day. */
  approvalTimeoutSeconds?: number;
  /** The silence of the model after which the attempt fails. Default: 120. */
  stallSeconds?: number;
  /** Returns the text that the user sees after the last attempt. The default has no details. */
  onError?: (error: unknown) => string | undefined;
}

const DEFAULTS = {
  maxTurns: 10,
  historyMessages: 20,
  historyCharacters: 200_000,
  approvalTimeoutSeconds: 86_400,
  stallSeconds: 120,
};

export type Options = AgentOptions & typeof DEFAULTS;

/** Returns the options with their defaults. Throws if one is missing, unknown or out of range. */
export function checkedOptions(given: AgentOptions): Options {
  const dynamic = either(OBJECT, FUNCTION);
  const options = {
    ...DEFAULTS,
    ...checked(given, {
      tables: RECORD,
      model: ANY,
      tools: dynamic,
      toolApproval: dynamic,
      instructions: ANY,
      settings: dynamic,
      maxTurns: COUNT,
      historyMessages: COUNT,
      historyCharacters: COUNT,
      approvalTimeoutSeconds: NUMBER,
      stallSeconds: NUMBER,
      onError: FUNCTION,
    }),
  };
  if (!options.model || !options.tables?.messages || !options.tables.tokens) {
    throw new TypeError("chatAgent needs a model, and tables with messages and tokens");
  }
  for (const name of ["maxTurns", "approvalTimeoutSeconds", "stallSeconds"] as const) {
    if (options[name] <= 0) throw new RangeError(`${name} must be positive, not ${options[name]}`);
  }
  return options;
}

export function valueFor<T>(job: Job<MessageRow>, option: PerJob<T, MessageRow>): T | Promise<T> {
  return typeof option === "function" ? (option as (of: typeof job) => T)(job) : option;
}
