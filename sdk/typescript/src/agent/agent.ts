// The loop of an agent: it calls the model, waits for approvals and runs tools, each in a step.

import type { ToolSet } from "ai";

import { waitForResponses } from "../chat/approvals.js";
import type { MessageRow } from "../chat/rows.js";
import { Reject } from "../errors.js";
import { isA, tried } from "../failure.js";
import { Job } from "../job.js";
import { approvalOf, approvals, failed, isRunning, type ChatMessage, type Part } from "../parts.js";
import { Stopped, StoredAnswer, type Change } from "./answer.js";
import { Decline, refusalOf, showable, textForUser } from "./failures.js";
import { rawInputOf, storedInputs, type StoredInputs } from "./inputs.js";
import { library } from "./library.js";
import { ModelCall, type Request } from "./model.js";
import { note, type Facts } from "./notes.js";
import { checkedOptions, valueFor, type AgentOptions, type Context } from "./options.js";
import { Prompt, type Concessions } from "./prompt.js";
import { Preparation, settingsFor, turnStarts, type TurnRecord } from "./settings.js";
import { readHistory, summarize } from "./summary.js";
import { callOf, runTool, type ToolSettings } from "./tools.js";

/** What later steps need from a call of the model. */
interface Turn extends TurnRecord, StoredInputs {
  /** The start of the idempotency keys of its calls. Providers do not promise unique ids. */
  key: string;
  concessions?: Concessions;
  /** True if it has exceeded `maxTurns`. Only its usage is stored then. */
  isExcess?: boolean;
}

const MODEL_STEP = /^model(#\d+)?$/;

/** Returns a handler that answers the questions of a chat. docs/chat-agent.md describes it. */
export function chatAgent<T extends ToolSet = ToolSet, R extends MessageRow = MessageRow>(
  given: AgentOptions<T, R>,
): (job: Job<R>) => Promise<void> {
  const options = checkedOptions(given as unknown as AgentOptions);
  const warned = new Set<string>();
  return async (job: Job<MessageRow>) => {
    const { lease, steps } = Job.internals(job);
    lease.stopsBetweenSteps = true;
    const answer = new StoredAnswer(job, options.tables.messages);
    let run: Run | undefined;
    try {
      if (!(await answer.isWanted())) return;
      answer.columns = { ...(await valueFor(job, options.columns)) };
      const [ai, tools = {}] = [await library(), await valueFor(job, options.tools)];
      run = new Run({ ai, job, options, tools, warned }, answer);
      await run.toEnd();
    } catch (error) {
      await steps.postpone(error);
      // Before the stored steps have returned, the row may be ahead of this run.
      if ((lease.isCancelled || isA(error, Stopped)) && run) return answer.stop();
      if (isA(error, Decline)) return answer.decline(error.message || textForUser(error));
      if (await lease.isLastFailure(error)) {
        await answer.fail(tried(() => options.onError?.(error)) || textForUser(error));
      }
      throw error;
    }
  };
}

/** One run of a job. The stored steps bring it to the point at which the previous one has ended. */
class Run {
  readonly #turns: Turn[] = [];
  #preparation: Preparation | undefined;

  constructor(
    private readonly context: Context,
    private readonly answer: StoredAnswer,
  ) {}

  async toEnd(): Promise<void> {
    const { answer } = this;
    await this.#continueOwnLoop();
    await this.#summarize();
    while (!answer.isFinal) {
      let isNew = false;
      const turn = await answer.step("model", () => ((isNew = true), this.#takeTurn()));
      // After a redrive, the model gets another chance to finish.
      if (turn.isExcess && !isNew) continue;
      const turns = this.#turns.push(turn);
      if (turn.isExcess)
        throw showable(new Reject(`the model still calls tools after ${turns} turns`));
      if (!answer.isFinal) await this.#resolveCalls(turn);
    }
  }

  /** Summarises only before the first turn, so that all turns have the same history. */
  async #summarize(): Promise<void> {
    const { context, answer } = this;
    const names = (await Job.internals(context.job).steps.stored()).map(({ name }) => name);
    if (names.includes("summary"))
      return void (await answer.step("summary", () => ({ changed: {} })));
    if (!context.options.summarize || names.some((name) => MODEL_STEP.test(name))) return;
    const { leaving, ...history } = await readHistory(context);
    if (!leaving) return void this.#use(new Prompt(context, history));
    await answer.step("summary", async () => ({
      changed: {},
      usage: await summarize(context, leaving),
    }));
  }

  /** Takes over from a loop around `waitForApprovals`, whose steps `model` are whole messages. */
  async #continueOwnLoop(): Promise<void> {
    const [{ job }, { answer }] = [this.context, this];
    const stored = await Job.internals(job).steps.stored();
    const whole = stored.filter(
      ({ name, result }) => MODEL_STEP.test(name) && (result as ChatMessage | null)?.parts,
    );
    if (whole.length === 0) return;
    for (const { name } of whole) answer.message = await job.step(name, () => answer.message);
    const [request] = approvals(answer.message, "approval-requested");
    if (request) await this.#resolveCalls({ key: request.id, rawInputs: {} });
    else answer.isFinal = true;
  }

  async #takeTurn(): Promise<Change & Turn> {
    const [{ job, options }, { message: before }] = [this.context, this.answer];
    const began = performance.now();
    const [call, message] = await this.#callModel();
    // Before an answer has a row, a page may not know that its cancel has missed the job.
    const isStopped = job.cancelled || (job.user === undefined && (await this.answer.isStopped()));
    const parts = message.parts.map((part) => {
      const isOpen = isRunning(part) || part.state === "approval-requested";
      const isCut = part.state === "input-streaming" || (isOpen && (isStopped || call.cutBy));
      return isCut ? failed(part, "The call was cut off, and has not run.") : part;
    });
    const isLast =
      isStopped || !(call.isPaused || parts.slice(before.parts.length).some(needsTurn));
    const [key, usage] = [crypto.randomUUID(), await call.reportUsage()];
    const failure = !isStopped && this.#failedCall(call, parts.slice(before.parts.length));
    note(this.context, began, { usage, ...failure });
    if (!isLast && this.#turns.length + 1 >= options.maxTurns) {
      return { changed: {}, usage, key, rawInputs: {}, isExcess: true };
    }
    const {
      hasLastingSettings,
      prompt: { concessions },
    } = await this.#prepared();
    const number = turnStarts(before.parts).length;
    const turn = { key, usage, number, hasLastingSettings, concessions };
    // Only the last turn sets it, because no chunk takes metadata back from a page.
    const metadata =
      isLast && call.cutBy
        ? { ...(message.metadata as object), finishReason: call.cutBy }
        : message.metadata;
    const change = this.answer.changeTo({ ...message, parts, metadata });
    const inputs = storedInputs(this.context, Object.values(change.changed), call.rawInputs);
    return { ...change, isLast, isStopped, ...turn, ...inputs };
  }

  /** Returns the first call that has failed within a turn, and so gets no step of its own. */
  #failedCall({ cutBy }: ModelCall, parts: Part[]): Facts | undefined {
    const part = parts.find(({ state }) => state === "output-error");
    if (!part) return undefined;
    const tool = callOf(part).toolName;
    if (cutBy) return { tool, error: "CutOff" };
    if (part.providerExecuted) return { tool, error: "ProviderError" };
    return { tool, error: Object.hasOwn(this.context.tools, tool) ? "InvalidInput" : "NoSuchTool" };
  }

  /** Streams one turn. If the provider refuses its prompt, this tries smaller and plainer ones. */
  async #callModel(): Promise<[ModelCall, ChatMessage]> {
    const [{ job, options }, { message, columns }] = [this.context, this.answer];
    for (;;) {
      const preparation = await this.#prepared();
      const call = new ModelCall(this.context, await this.#request(preparation));
      try {
        return [call, await job.stream(call.chunks(), options.tables.tokens, { message, columns })];
      } catch (error) {
        const refusal = refusalOf(error);
        const next = refusal && preparation.prompt.after(refusal, message.parts);
        if (!next) throw refusal?.isTooLong ? this.#tooLong(error) : error;
        this.#use(next);
      }
    }
  }

  #tooLong(cause: unknown): Error {
    const subject = this.answer.message.parts.length > 0 ? "answer has become" : "question is";
    return showable(new Reject(`the ${subject} too long for the model`, { cause }));
  }

  async #request(preparation: Preparation): Promise<Request> {
    const [{ job, options, tools }, { parts }] = [this.context, this.answer.message];
    const settings = await settingsFor(this.context);
    const { initial, response } = await preparation.prompt.messages(parts);
    return {
      ...settings,
      model: await valueFor(job, options.model),
      instructions: await valueFor(job, options.instructions),
      tools,
      toolApproval: options.toolApproval,
      prepareStep:
        settings.prepareStep && (({ model }) => preparation.prepare(parts, settings, model)),
      prompt: undefined,
      messages: [...initial, ...response],
    } as Request;
  }

  /** Gives each call of the last turn a result. */
  async #resolveCalls(turn: Turn): Promise<void> {
    const [{ job, options }, { answer }] = [this.context, this];
    await this.#runTools(turn);
    const timeoutSeconds = options.approvalTimeoutSeconds;
    const responses = await waitForResponses(answer.message, (signal) =>
      job.waitForSignal(signal, { timeoutSeconds }),
    );
    if (!responses) return;
    const { message: responded, decidedBy } = responses;
    const parts = responded.parts.map((part) =>
      approvalOf(part)?.approved === false ? { ...part, state: "output-denied" } : part,
    );
    await answer.step("approvals", () => ({
      ...answer.changeTo({ ...responded, parts }),
      decidedBy,
    }));
    await this.#runTools(turn);
  }

  /** Runs them one after the other, because each step replaces the whole row. */
  async #runTools(turn: Turn): Promise<void> {
    const { parts } = this.answer.message;
    const settings = async (): Promise<ToolSettings> => (await this.#prepared()).forTools(parts);
    for (const [at, part] of parts.entries()) {
      if (!isRunning(part) || part.providerExecuted) continue;
      const [idempotencyKey, rawInput] = [`${turn.key}-${at}`, rawInputOf(part, turn)];
      await runTool(this.context, this.answer, { at, idempotencyKey, rawInput, settings });
    }
  }

  /** Reads the history at most once, and only in a run that needs it. */
  async #prepared(): Promise<Preparation> {
    if (this.#preparation) return this.#preparation;
    const history = await readHistory(this.context);
    return this.#use(new Prompt(this.context, history, this.#turns.at(-1)?.concessions));
  }

  #use(prompt: Prompt): Preparation {
    return (this.#preparation = new Preparation(this.context, prompt, this.#turns));
  }
}

/** Returns true for a call whose outcome the model has not seen. */
function needsTurn({ toolCallId, providerExecuted, state }: Part): boolean {
  return toolCallId !== undefined && !(providerExecuted && String(state).startsWith("output-"));
}
