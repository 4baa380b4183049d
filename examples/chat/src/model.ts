// The model: that of a server with OpenAI's interface, or the echo if none is configured.

import { createOpenAICompatible } from "@ai-sdk/openai-compatible";

import { echo } from "./echo.js";
import { apiKey, baseURL, model } from "./provider.js";

export const languageModel =
  baseURL && model ? createOpenAICompatible({ name: "server", baseURL, apiKey })(model) : echo;
