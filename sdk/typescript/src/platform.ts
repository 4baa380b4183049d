// The parts of Node.js that the client uses where they exist.

type Signal = "SIGTERM" | "SIGINT";

interface Process {
  env?: Record<string, string | undefined>;
  on?: (signal: Signal, listener: () => void) => void;
  off?: (signal: Signal, listener: () => void) => void;
}

const process = (globalThis as { process?: Process }).process;
const SIGNALS: Signal[] = ["SIGTERM", "SIGINT"];

/** Returns an environment variable. */
export function variable(name: string): string | undefined {
  return process?.env?.[name] || undefined;
}

/** Calls `stop` at SIGTERM and SIGINT, until the returned function is called. */
export function stopAtSignals(stop: () => void): () => void {
  for (const signal of SIGNALS) process?.on?.(signal, stop);
  return () => SIGNALS.forEach((signal) => process?.off?.(signal, stop));
}
