// The model: that of a server with OpenAI's interface, or the echo if none is configured.

import { createOpenAICompatible } from "@ai-sdk/openai-compatible";

import { echo } from "./echo.js";
import { apiKey, baseURL, model } from "./provider.js";

// Without `includeUsage`, such a server reports no tokens for a stream.
const settings = { name: "server", apiKey, includeUsage: true };

export const languageModel =
  baseURL && model ? createOpenAICompatible({ ...settings, baseURL })(model) : echo;
