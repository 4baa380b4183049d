// Loads the package `ai`, which is optional. Only the agent may import this file, because a bundle
// with it has all of that package.

export type Library = typeof import("ai");

export async function library(): Promise<Library> {
  const advice = "chatAgent needs version 7.1 or newer of the package ai; install it";
  let ai;
  try {
    ai = await import("ai");
  } catch (cause) {
    throw new Error(advice, { cause });
  }
  if (!ai.toUIMessageChunk) throw new Error(advice);
  return ai;
}
