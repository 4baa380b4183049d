// Asks a server with OpenAI's interface for an answer, or echoes if none is configured.

import { createOpenAICompatible } from "@ai-sdk/openai-compatible";
import {
  APICallError,
  streamText,
  toUIMessageStream,
  type ModelMessage,
  type UIMessageChunk,
} from "ai";
import { Reject, RetryLater } from "duetdb";

import { echo } from "./echo.js";

const { OPENAI_BASE_URL: baseURL, OPENAI_API_KEY: apiKey, OPENAI_MODEL } = process.env;
const name = OPENAI_MODEL || "default";
/** The name of the model, or null if there is none. */
export const model = baseURL ? name : null;
const provider = baseURL && createOpenAICompatible({ name: "server", baseURL, apiKey });
export const languageModel = provider ? provider(name) : echo;

/** Returns the chunks of one call of the model, for the answers in rooms. */
export function answer(
  messages: ModelMessage[],
  abortSignal: AbortSignal,
): ReadableStream<UIMessageChunk> {
  const { stream } = streamText({
    model: languageModel,
    messages,
    abortSignal,
    // The consumer group repeats a failed attempt.
    maxRetries: 0,
  });
  return toUIMessageStream({ stream, onError: fail });
}

/** Ends the attempt. The user sees its error, and `streamText` logs the provider's details. */
function fail(error: unknown): never {
  const { statusCode: status = 0, responseHeaders } = APICallError.isInstance(error) ? error : {};
  if (status < 400) throw new Error("the model has failed", { cause: error });
  const wait = Number(responseHeaders?.["retry-after"]);
  if (status === 429 && wait > 0) throw new RetryLater(wait);
  const message = `the model's server responded with HTTP ${status}`;
  throw status < 500 && status !== 429 ? new Reject(message) : new Error(message);
}
