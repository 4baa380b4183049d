// The loop of an agent: it calls the model, waits for approvals and runs tools, each in a step.

import type { ModelMessage, ToolSet } from "ai";

import { waitForApprovals } from "../chat/approvals.js";
import type { MessageRow } from "../chat/table.js";
import { Reject } from "../errors.js";
import { tried } from "../failure.js";
import { Job } from "../job.js";
import {
  approvalOf,
  approvals,
  failed,
  isRunning,
  stepStart,
  type ChatMessage,
  type Part,
} from "../parts.js";
import { StoredAnswer, type Change } from "./answer.js";
import { history } from "./history.js";
import { library } from "./library.js";
import { ModelCall, showable, textForUser, toPrompt, type Context } from "./model.js";
import { checkedOptions, valueFor, type AgentOptions } from "./options.js";
import { runTool } from "./tools.js";

/** What the calls of tools need from the turn that has made them. */
interface Turn {
  /** The start of their idempotency keys. Providers do not promise unique ids of calls. */
  key: string;
  rawInputs: Record<string, unknown>;
}

/** Returns a handler that answers the questions of a chat. docs/chat-agent.md describes it. */
export function chatAgent<T extends ToolSet = ToolSet, R extends MessageRow = MessageRow>(
  given: AgentOptions<T, R>,
): (job: Job<R>) => Promise<void> {
  const options = checkedOptions(given as unknown as AgentOptions);
  return async (job: Job<MessageRow>) => {
    const { lease, steps } = Job.internals(job);
    lease.stopsBetweenSteps = true;
    const answer = new StoredAnswer(job, options.tables.messages);
    let run: Run | undefined;
    try {
      if (!(await answer.isWanted())) return;
      const [ai, tools = {}] = [await library(), await valueFor(job, options.tools)];
      run = new Run({ ai, job, options, tools }, answer);
      await run.toEnd();
    } catch (error) {
      await steps.postpone(error);
      // Before the stored steps have returned, the row may be ahead of this run.
      if (lease.isCancelled && run) return answer.stop();
      if (await lease.isLastFailure(error)) {
        await answer.fail(tried(() => options.onError?.(error)) || textForUser(error));
      }
      throw error;
    }
  };
}

/** One run of a job. The stored steps bring it to the point at which the previous one has ended. */
class Run {
  #history: Promise<ChatMessage[]> | undefined;

  constructor(
    private readonly context: Context,
    private readonly answer: StoredAnswer,
  ) {}

  async toEnd(): Promise<void> {
    const { answer } = this;
    await this.#continueOwnLoop();
    for (let turns = 1; !answer.isFinal; turns += 1) {
      const turn = await answer.step("model", () => this.#callModel(turns));
      if (!answer.isFinal) await this.#resolveCalls(turn);
    }
  }

  /** Takes over from a loop around `waitForApprovals`, whose steps `model` are whole messages. */
  async #continueOwnLoop(): Promise<void> {
    const [{ job }, { answer }] = [this.context, this];
    const stored = await Job.internals(job).steps.stored();
    const whole = stored.filter(
      ({ name, result }) => /^model(#\d+)?$/.test(name) && (result as ChatMessage | null)?.parts,
    );
    if (whole.length === 0) return;
    for (const { name } of whole) answer.message = await job.step(name, () => answer.message);
    const [request] = approvals(answer.message, "approval-requested");
    if (request) await this.#resolveCalls({ key: request.id, rawInputs: {} });
    else answer.isFinal = true;
  }

  async #callModel(turns: number): Promise<Change & Turn> {
    const [{ job, options }, { message: before }] = [this.context, this.answer];
    const call = new ModelCall(this.context);
    const chunks = call.chunks(await this.#prompt(before.parts));
    const message = await job.stream(chunks, options.tables.tokens, { message: before });
    const isStopped = job.cancelled;
    const parts = message.parts.map((part) => {
      const isOpen = isRunning(part) || part.state === "approval-requested";
      const isCut = part.state === "input-streaming" || (isOpen && (isStopped || call.cutBy));
      return isCut ? failed(part, "The call was cut off, and has not run.") : part;
    });
    const isLast = isStopped || !parts.slice(before.parts.length).some(needsTurn);
    if (!isLast && turns >= options.maxTurns) {
      throw showable(new Reject(`the model still calls tools after ${turns} turns`));
    }
    const turn = { key: crypto.randomUUID(), rawInputs: call.rawInputs };
    // Only the last turn sets it, because no chunk takes metadata back from a page.
    const metadata =
      isLast && call.cutBy
        ? { ...(message.metadata as object), finishReason: call.cutBy }
        : message.metadata;
    return { ...this.answer.changeTo({ ...message, parts, metadata }), isLast, isStopped, ...turn };
  }

  /** Gives each call of the last turn a result. */
  async #resolveCalls(turn: Turn): Promise<void> {
    const [{ job, options }, { answer }] = [this.context, this];
    await this.#runTools(turn);
    const timeoutSeconds = options.approvalTimeoutSeconds;
    const responded = await waitForApprovals(job, answer.message, { timeoutSeconds });
    if (!responded) return;
    const parts = responded.parts.map((part) =>
      approvalOf(part)?.approved === false ? { ...part, state: "output-denied" } : part,
    );
    await answer.step("approvals", () => answer.changeTo({ ...responded, parts }));
    await this.#runTools(turn);
  }

  /** Runs them one after the other, because each step replaces the whole row. */
  async #runTools({ key, rawInputs }: Turn): Promise<void> {
    const { parts } = this.answer.message;
    const prompt = (): Promise<ModelMessage[]> => this.#prompt(parts.slice(0, stepStart(parts)));
    const inputs = new Map<unknown, unknown>(Object.entries(rawInputs));
    for (const [at, part] of parts.entries()) {
      if (!isRunning(part) || part.providerExecuted) continue;
      const [idempotencyKey, rawInput] = [`${key}-${at}`, inputs.get(part.toolCallId)];
      await runTool(this.context, this.answer, { at, idempotencyKey, rawInput, prompt });
    }
  }

  /** Returns the history, the question, and these parts of the answer. */
  async #prompt(parts: Part[]): Promise<ModelMessage[]> {
    const { job, options } = this.context;
    this.#history ??= history(job, options);
    return toPrompt(this.context, await this.#history, { ...this.answer.message, parts });
  }
}

/** Returns true for a call whose outcome the model has not seen. */
function needsTurn({ toolCallId, providerExecuted, state }: Part): boolean {
  return toolCallId !== undefined && !(providerExecuted && String(state).startsWith("output-"));
}
