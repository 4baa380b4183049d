// Checks the version of the package `ai`, which is an optional peer of any version.

import type { UIMessageChunk } from "ai";

let isSupported: Promise<boolean> | undefined;

/** Throws if the package `ai` would show the texts of two attempts as one answer. */
export async function requireSupportedAi(): Promise<void> {
  if (await (isSupported ??= takesBackText())) return;
  throw new Error(
    "DuetChatTransport needs version 7.0.70 or newer of the package ai, because older ones join " +
      "the texts of two attempts; upgrade ai and its binding, such as @ai-sdk/react",
  );
}

/** Tries the chunk `reset-step`. `ai` exports no version, and a bundle has no package.json. */
async function takesBackText(): Promise<boolean> {
  let read;
  try {
    ({ read } = await import("./reader.js"));
  } catch {
    // Without the package, the program reads the chunks itself.
    return true;
  }
  if (!read) return false;
  const stream = new ReadableStream<UIMessageChunk>({
    start(output) {
      output.enqueue({ type: "text-start", id: "first" });
      output.enqueue({ type: "reset-step" });
      output.enqueue({ type: "text-start", id: "second" });
      output.close();
    },
  });
  let parts = 0;
  for await (const message of read({ stream })) parts = message.parts.length;
  return parts === 1;
}
