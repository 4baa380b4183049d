// The options of `chatAgent`.

import type { LanguageModel, streamText, ToolSet } from "ai";

import type { MessageRow } from "../chat/rows.js";
import type { Tables } from "../chat/table.js";
import type { Job } from "../job.js";
import {
  ANY,
  checked,
  COUNT,
  either,
  FLAG,
  FUNCTION,
  NUMBER,
  OBJECT,
  RECORD,
  TEXT,
} from "../options.js";
import type { Usage } from "../parts.js";
import type { Row } from "../values.js";
import type { Library } from "./library.js";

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

export type Settings = Partial<Omit<Call<ToolSet>, Own | "toolsContext">> & {
  /** By the names of tools, further fields of their `context`. */
  toolsContext?: Record<string, unknown>;
};

/** A value, or a function that is called in each run of a job. */
export type PerJob<T, R> = T | ((job: Job<R>) => T | Promise<T>);

/** The `context` in the second argument of a tool's `execute`, beside its `toolsContext`. */
export type ToolContext<R = MessageRow> = {
  /** Its writes commit with the result of the call. */
  job: Job<R>;
  /** The same whenever this call is repeated, and different for any other call. */
  idempotencyKey: string;
  /** The user who has approved the call, if one has. */
  approvedBy?: string;
};

export interface SummaryOptions<R = MessageRow> {
  /** A table like that of examples/chat/summaries.sql. */
  table: string;
  /** Default: the agent's model. */
  model?: PerJob<LanguageModel, R>;
  instructions?: PerJob<string, R>;
}

export interface AgentOptions<T extends ToolSet = ToolSet, R = MessageRow> {
  tables: Tables;
  model: PerJob<LanguageModel, R>;
  tools?: PerJob<T, R>;
  /** As in `streamText`. */
  toolApproval?: Call<NoInfer<T>>["toolApproval"];
  instructions?: PerJob<Call<ToolSet>["instructions"], R>;
  /** Further options of `streamText`, such as `temperature`. */
  settings?: PerJob<Settings, R>;
  /** The values of further columns in the rows of the answer and of its tokens. */
  columns?: PerJob<Row, R>;
  /** The most calls of the model for one question. Default: 10. */
  maxTurns?: number;
  /** The most earlier messages that the model gets. Default: 20. */
  historyMessages?: number;
  /** The most characters of those, with the text of their files. Default: 200,000. */
  historyCharacters?: number;
  /** Summarises the messages that leave the history. `true` uses `tables.summaries`. */
  summarize?: SummaryOptions<R> | boolean;
  /** The time after which a request for approval is denied. Default: a day. */
  approvalTimeoutSeconds?: number;
  /** The silence of the model after which the attempt fails. Default: 120. */
  stallSeconds?: number;
  /** Returns the text that the user sees after the last attempt. The default has no details. */
  onError?: (error: unknown) => string | undefined;
  /** Runs in the step of each call of a model, so its `job.write` commits with that call. */
  onUsage?: (usage: Usage, job: Job<R>) => unknown;
  /** Makes a dead letter at once if the write of a tool does not fit the schema. Default: false. */
  deadLetterOnSchemaError?: boolean;
}

const DEFAULTS = {
  maxTurns: 10,
  historyMessages: 20,
  historyCharacters: 200_000,
  approvalTimeoutSeconds: 86_400,
  stallSeconds: 120,
};

export type Options = Omit<AgentOptions, "summarize"> &
  typeof DEFAULTS & { summarize?: SummaryOptions };

/** What the calls of one run of a job share. */
export interface Context {
  ai: Library;
  job: Job<MessageRow>;
  options: Options;
  tools: ToolSet;
  /** The settings of which this agent has warned. */
  warned: Set<string>;
}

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
      columns: either(RECORD, FUNCTION),
      maxTurns: COUNT,
      historyMessages: COUNT,
      historyCharacters: COUNT,
      approvalTimeoutSeconds: NUMBER,
      stallSeconds: NUMBER,
      summarize: either(RECORD, FLAG),
      onError: FUNCTION,
      onUsage: FUNCTION,
      deadLetterOnSchemaError: FLAG,
    }),
  };
  if (!options.model || !options.tables?.messages || !options.tables.tokens) {
    throw new TypeError("chatAgent needs a model, and tables with messages and tokens");
  }
  for (const name of ["maxTurns", "approvalTimeoutSeconds", "stallSeconds"] as const) {
    if (options[name] <= 0) throw new RangeError(`${name} must be positive, not ${options[name]}`);
  }
  return { ...options, summarize: summaryOptions(options) };
}

function summaryOptions({ summarize, tables }: AgentOptions): SummaryOptions | undefined {
  if (!summarize) return undefined;
  const given: Partial<SummaryOptions> = summarize === true ? {} : summarize;
  const kinds = { table: TEXT, model: ANY, instructions: either(TEXT, FUNCTION) };
  const { table = tables.summaries, ...rest } = checked(given, kinds);
  if (!table) throw new TypeError("summarize needs a table, or tables with summaries");
  return { ...rest, table };
}

export function valueFor<T>(job: Job<MessageRow>, option: PerJob<T, MessageRow>): T | Promise<T> {
  return typeof option === "function" ? (option as (of: typeof job) => T)(job) : option;
}
