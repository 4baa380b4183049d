// Turns the tokens and the row of an answer into the chunks of the AI SDK.

import type { UIMessageChunk } from "ai";

import { streamed, type Streamed, type TokenRow } from "../answers.js";
import type { LiveRows, LiveState } from "../live.js";
import {
  approvals,
  EMPTY,
  interrupted,
  responded,
  type Approval,
  type ChatMessage,
  type Part,
} from "../parts.js";
import { abortable } from "../waiting.js";
import { ChunkWriter } from "./chunks.js";
import { answerId, concluded } from "./messages.js";
import { isFinal, isGrowing, runsTool } from "./table.js";
import type { Exchange } from "./watch.js";

/** Silence is counted in steps, so that a suspended page does not count its sleep. */
const STEP_SECONDS = 1;
/** After a stop, a worker that has streamed tokens gets this time to store its answer. */
const STOPPING_SECONDS = 3;
/** A running tool can commit for as long as a cancelled job keeps its lease. */
const TOOL_STOPPING_SECONDS = 10;

export interface AnswerSource {
  question: string;
  /** Reports the stored rows whenever they change. */
  follow: (report: (now: Exchange) => void) => Promise<void>;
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
  silentSeconds: number;
}

/** What a chat shows at one moment. */
interface View {
  message: ChatMessage;
  live?: Streamed;
  isLast: boolean;
}

/**
 * Writes an answer until it is final, has been stopped or waits for an approval. Returns true if it
 * is final. Throws the reason of `signal`, or if no worker answers.
 */
export async function writeAnswer(
  output: ReadableStreamDefaultController<UIMessageChunk>,
  source: AnswerSource,
  signal: AbortSignal,
): Promise<boolean> {
  // `useChat` keeps and changes the objects of some chunks.
  const send = (chunk: Part): void => output.enqueue({ ...chunk } as UIMessageChunk);
  const writer = new ChunkWriter(send, source.shown);
  let [hasBegun, sent] = [false, { attempt: "", transient: 0 }];
  for await (const now of progress(source, signal)) {
    const { message, live, isLast } = view(source, now);
    if (!hasBegun && !isLast && !live && !now.answer) continue;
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
    return isFinal(now.answer);
  }
  return false;
}

function view({ question, responses, timeoutSeconds }: AnswerSource, now: Progress): View {
  const { answer, isStopped, tokens, silentSeconds } = now;
  if (answer && isFinal(answer)) {
    const parts = answer.body ? [{ type: "text", text: answer.body }] : [];
    return { message: concluded(answer.ui_message ?? { ...EMPTY, parts }, answer), isLast: true };
  }
  if (tokens.error) throw tokens.error;
  const stored = answer?.ui_message;
  let live = streamed(tokens.rows, question, stored);
  // Tokens can overtake the row that they continue.
  if ((live?.message.unfinished ?? 0) > (stored?.unfinished ?? 0)) live = undefined;
  let message = live
    ? revocable(live.message, stored?.parts.length ?? 0)
    : responded(stored ?? EMPTY, responses);
  // Unless the row says so, only the tokens tell whether a worker is running.
  const isIdle = !live && tokens.status === "live";
  const goesOn = stored?.unfinished && (isGrowing(answer) || responses.length > 0);
  const isInTool = runsTool(answer);
  const stopping = isInTool ? TOOL_STOPPING_SECONDS : Math.min(STOPPING_SECONDS, timeoutSeconds);
  if (isStopped && ((isIdle && !goesOn) || silentSeconds >= stopping)) {
    // A job that stores no progress has acted on the responses only if it has streamed.
    const last = live && !stored?.unfinished ? message : (stored ?? EMPTY);
    return { message: interrupted(last), isLast: true };
  }
  // `useChat` sends no response while another call has no result.
  if (isInTool) message = { ...message, parts: message.parts.map(withoutRequest) };
  // Users cannot see topics, so silence is the only sign of a dead letter.
  if (silentSeconds >= timeoutSeconds && !isInTool) {
    throw new Error(`no worker has answered for ${timeoutSeconds} s; ask again`);
  }
  return { message, live, isLast: isIdle && approvals(message, "approval-requested").length > 0 };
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
  let silentSeconds = 0;
  let hasChanged: boolean;
  let latest = { attempt: "", n: -1 };
  let resume = (): void => undefined;
  let timer: ReturnType<typeof setTimeout> | undefined;
  const wake = (): void => {
    hasChanged = true;
    resume();
  };
  const report = (now: Exchange): void => {
    if (now.isStopped !== exchange?.isStopped || now.answer !== exchange.answer) silentSeconds = 0;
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
        if (isNew) [latest, silentSeconds] = [{ attempt, n }, 0];
      }
      if (exchange) yield { ...exchange, tokens, silentSeconds };
      signal.throwIfAborted();
      if (hasChanged) continue;
      const step = Math.min(STEP_SECONDS, source.timeoutSeconds);
      const isSilent = new Promise<boolean>((resolve) => {
        resume = () => resolve(false);
        // An outage is not the worker's silence.
        if (tokens.status === "live") timer = setTimeout(resolve, step * 1000, true);
      });
      if (await abortable(isSilent, signal)) silentSeconds += step;
      clearTimeout(timer);
    }
  } finally {
    clearTimeout(timer);
    unsubscribe();
  }
}
