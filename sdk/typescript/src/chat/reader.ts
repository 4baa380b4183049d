// The only function of `ai` that the SDK calls. A dynamic import of `ai` itself would make bundlers
// keep the whole package.

import * as ai from "ai";

/** Undefined before version 5 of `ai`. */
export const read: typeof ai.readUIMessageStream | undefined = ai.readUIMessageStream;
