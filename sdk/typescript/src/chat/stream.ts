// Turns the tokens and the row of an answer into the chunks of the AI SDK.

import type { UIMessageChunk } from "ai";

import { streamed, type Streamed, type TokenRow } from "../answers.js";
import type { LiveRows, LiveState } from "../live.js";
import {
  approvals,
  EMPTY,
  responded,
  type Approval,
  type ChatMessage,
  type Part,
} from "../parts.js";
import { abortable } from "../waiting.js";
import { ChunkWriter } from "./chunks.js";
import { JOB_FAILED, JOB_GONE } from "./jobs.js";
import { answerId, concluded } from "./messages.js";
import { Silence } from "./silence.js";
import { failedAnswer, isFinal, needsOwnJob, runsTool, type MessageRow } from "./rows.js";
import type { Exchange, Sighting } from "./watch.js";

/** Silence is counted in steps, so that a suspended page does not count its sleep. */
const STEP_SECONDS = 1;
/** The time that a stop gets to reach the rows, unless the state of the job tells more. */
const STOPPING_SECONDS = 3;
/** A cancelled job runs for at most 10 s. A stopped chat does not wait for any other. */
const CANCELLED_MAX_SECONDS = 12;

export interface AnswerSource {
  question: string;
  /** Reports the stored rows whenever they change. */
  follow: (report: (now: Exchange) => void) => Promise<void>;
  look: () => Promise<Sighting>;
  tokens: LiveRows<TokenRow>;
  /** The responses that the chat has sent, which the stored message does not have yet. */
  responses: Approval[];
  /** The message that the chat continues, unless the stream begins a new one. */
  shown?: ChatMessage;
  timeoutSeconds: number;
  /** Runs before the first chunk and before the last one. */
  prepare: () => Promise<void>;
}

/** What is known of an answer at one moment. */
interface Progress extends Exchange {
  tokens: LiveState<TokenRow>;
  silence: Silence;
}

/** What a chat shows at one moment. */
interface View {
  message: ChatMessage;
  live?: Streamed;
  isLast: boolean;
}

/**
 * Writes an answer until it is final, has been stopped or waits for an approval. Returns its
 * row. Throws the reason of `signal`, or if no worker answers.
 */
export async function writeAnswer(
  output: ReadableStreamDefaultController<UIMessageChunk>,
  source: AnswerSource,
  signal: AbortSignal,
): Promise<MessageRow | undefined> {
  // `useChat` keeps and changes the objects of some chunks.
  const send = (chunk: Part): void => output.enqueue({ ...chunk } as UIMessageChunk);
  const writer = new ChunkWriter(send, source.shown);
  let [hasBegun, sent] = [false, { attempt: "", transient: 0 }];
  for await (const now of progress(source, signal)) {
    const { message, live, isLast } = view(source, now);
    // `history` has shown a stopped answer as ended, so its calls must not seem to run again.
    if (!hasBegun && !isLast && (now.stopped || (!live && !now.answer))) continue;
    if (!hasBegun || isLast) await abortable(source.prepare(), signal);
    if (!hasBegun) send({ type: "start", messageId: answerId(source.question) });
    hasBegun = true;
    writer.show(message);
    if (live) {
      live.transient.slice(live.attempt === sent.attempt ? sent.transient : 0).forEach(send);
      sent = { attempt: live.attempt, transient: live.transient.length };
    }
    if (!isLast) continue;
    const errorText = now.answer?.error;
    send(errorText ? { type: "error", errorText } : { type: "finish" });
    output.close();
    return now.answer;
  }
}

/** Returns a stream that takes the responses in `shown` back, and ends with an error. */
export function refusedResponses(
  shown: ChatMessage,
  stored: ChatMessage,
  errorText: string,
): ReadableStream<UIMessageChunk> {
  return new ReadableStream({
    start(output) {
      const send = (chunk: Part): void => output.enqueue({ ...chunk } as UIMessageChunk);
      send({ type: "start", messageId: shown.id });
      new ChunkWriter(send, shown).show(stored);
      send({ type: "error", errorText });
      output.close();
    },
  });
}

function view({ question, responses, timeoutSeconds }: AnswerSource, now: Progress): View {
  const { answer, stopped, tokens, silence } = now;
  if (answer && isFinal(answer)) {
    const parts = answer.body ? [{ type: "text", text: answer.body }] : [];
    return {
      message: concluded(answer.ui_message ?? { ...EMPTY, parts }, answer, stopped),
      isLast: true,
    };
  }
  if (tokens.error) throw tokens.error;
  const stored = answer?.ui_message;
  let live = streamed(tokens.rows, question, stored);
  // Tokens can overtake the row that they continue.
  if ((live?.message.unfinished ?? 0) > (stored?.unfinished ?? 0)) live = undefined;
  let message = live
    ? revocable(live.message, stored?.parts.length ?? 0)
    : responded(stored ?? EMPTY, responses);
  const isIdle = !live && tokens.status === "live";
  if (stopped) {
    const patience = stoppingSeconds(silence, isIdle && !stored?.unfinished, timeoutSeconds);
    const last = concluded(stored ?? message, answer, stopped);
    if (silence.seconds >= patience) return { message: last, isLast: true };
  }
  // `useChat` sends no response while another call has no result.
  if (runsTool(answer)) message = { ...message, parts: message.parts.map(withoutRequest) };
  if (stopped) return { message, live, isLast: false };
  const { standing, seconds = 0 } = silence.last ?? {};
  const isHealthy = standing === "running" || standing === "waiting" || standing === "behind";
  if (!isHealthy && seconds >= timeoutSeconds) {
    throw new Error(`no worker has answered for ${timeoutSeconds} s; ask again`);
  }
  return { message, live, isLast: isIdle && approvals(message, "approval-requested").length > 0 };
}

/** Returns the silence after which the job of a stopped question stores nothing more. */
function stoppingSeconds({ last }: Silence, seemsIdle: boolean, timeoutSeconds: number): number {
  if (!last || last.standing === "running") return CANCELLED_MAX_SECONDS;
  return last.standing === "unknown" && !seemsIdle ? Math.min(STOPPING_SECONDS, timeoutSeconds) : 0;
}

/** Returns the rows, with an error if their job has ended without a final answer. */
function judged(source: AnswerSource, followed: Exchange, { last }: Silence): Exchange {
  if (!last?.rows) return followed;
  const { answer, stopped } = last.rows;
  if (stopped || isFinal(answer)) return last.rows;
  const fail = (error: string): Exchange => ({
    answer: failedAnswer(source.question, answer, error),
  });
  if (last.standing === "failed") return fail(JOB_FAILED);
  if (needsOwnJob(answer) && last.seconds >= STOPPING_SECONDS) return fail(JOB_GONE);
  // The group may not have read the question yet, or its job may have passed the work on.
  return followed;
}

/**
 * Returns a message whose parts from `stored` on can be taken back if their attempt fails. They
 * form one step, because `reset-step` removes only the last, and they ask for no approval yet.
 */
function revocable(message: ChatMessage, stored: number): ChatMessage {
  const parts = message.parts.flatMap((part, at) => {
    if (at > stored && part.type === "step-start") return [];
    return [at < stored ? part : withoutRequest(part)];
  });
  return { ...message, parts };
}

function withoutRequest(part: Part): Part {
  if (part.state !== "approval-requested") return part;
  return { ...part, state: "input-available", approval: undefined };
}

/** Yields after each change of the rows or the tokens, and after each step of silence. */
async function* progress(source: AnswerSource, signal: AbortSignal): AsyncGenerator<Progress> {
  let exchange: Exchange | undefined;
  let failure: Error | undefined;
  let hasChanged: boolean;
  let latest = { attempt: "", n: -1 };
  let resume = (): void => undefined;
  let timer: ReturnType<typeof setTimeout> | undefined;
  const wake = (): void => {
    hasChanged = true;
    resume();
  };
  let silence = new Silence(source, wake);
  const report = (now: Exchange): void => {
    if (now.stopped !== exchange?.stopped || now.answer !== exchange?.answer) {
      silence = new Silence(source, wake);
      if (now.stopped && !isFinal(now.answer)) silence.poll();
    }
    if (now !== exchange) wake();
    exchange = now;
  };
  source.follow(report).catch((error: Error) => {
    failure = error;
    wake();
  });
  const unsubscribe = source.tokens.subscribe(wake);
  try {
    for (;;) {
      if (failure) throw failure;
      hasChanged = false;
      const tokens = source.tokens.getSnapshot();
      // A token behind a gap is not shown, but its worker is not silent.
      for (const { attempt, n } of tokens.rows) {
        const isNew = attempt === latest.attempt ? n > latest.n : attempt > latest.attempt;
        if (isNew) [latest, silence] = [{ attempt, n }, new Silence(source, wake)];
      }
      if (exchange) yield { ...judged(source, exchange, silence), tokens, silence };
      signal.throwIfAborted();
      if (hasChanged) continue;
      const step = Math.min(STEP_SECONDS, source.timeoutSeconds);
      const isSilent = new Promise<boolean>((resolve) => {
        resume = () => resolve(false);
        // An outage is not the worker's silence.
        if (tokens.status === "live") timer = setTimeout(resolve, step * 1000, true);
      });
      if (await abortable(isSilent, signal)) {
        silence.seconds += step;
        silence.poll();
      }
      clearTimeout(timer);
    }
  } finally {
    clearTimeout(timer);
    unsubscribe();
  }
}
