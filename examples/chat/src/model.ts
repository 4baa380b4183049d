// The models: those of a server with OpenAI's interface, or the echo if none is configured.

import { createOpenAICompatible } from "@ai-sdk/openai-compatible";

import { echo, echoTitle } from "./echo.js";
import { apiKey, baseURL, model } from "./provider.js";

// Without `includeUsage`, such a server reports no tokens for a stream.
const server =
  baseURL && createOpenAICompatible({ name: "server", baseURL, apiKey, includeUsage: true });

export const languageModel = server && model ? server(model) : echo;
export const titleModel =
  server && model ? server(process.env.OPENAI_TITLE_MODEL || model) : echoTitle;
