// The parts of Node.js and of browsers that the client uses where they exist.

type Signal = "SIGTERM" | "SIGINT";

interface Process {
  pid?: number;
  env?: Record<string, string | undefined>;
  on?: (signal: Signal, listener: () => void) => void;
  off?: (signal: Signal, listener: () => void) => void;
  getBuiltinModule?: (name: string) => unknown;
}

/** Keeps a value for a function and for all the work that it starts. */
export interface AsyncStorage<T> {
  run<R>(value: T, work: () => R): R;
  getStore(): T | undefined;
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

/** Returns a new AsyncLocalStorage. Browsers lack it. */
export function asyncStorage<T>(): AsyncStorage<T> | undefined {
  // An import would break the bundles for browsers. Some edge runtimes have it as a global.
  const scope = process?.getBuiltinModule?.("node:async_hooks") ?? globalThis;
  const { AsyncLocalStorage } = scope as { AsyncLocalStorage?: new () => AsyncStorage<T> };
  return AsyncLocalStorage && new AsyncLocalStorage();
}

/** Returns the host and the process id, by which the history of a group names a worker. */
export function workerName(): string | undefined {
  const os = process?.getBuiltinModule?.("node:os") as { hostname(): string } | undefined;
  let host = "unknown";
  try {
    host = os?.hostname() ?? variable("HOSTNAME") ?? host;
  } catch {
    // Deno refuses both without a permission.
  }
  return process?.pid === undefined ? undefined : `${host.slice(0, 60)}:${process.pid}`;
}

/** Returns true in a page or a web worker, where users sign in and out. */
export function isBrowser(): boolean {
  const scope = globalThis as { document?: unknown; importScripts?: unknown };
  return scope.document !== undefined || scope.importScripts !== undefined;
}

/** Returns true in Cloudflare's workerd, where timers and connections end with their request. */
export function isWorkerd(): boolean {
  return "WebSocketPair" in globalThis;
}

/** Calls a listener of the program. Its failure is logged, and does not reach the caller. */
export function notify(listener: () => unknown): void {
  const call = async (): Promise<void> => void (await listener());
  call()
    .catch((error: unknown) => console.error("a listener of duetdb has failed:", error))
    // Printing a value can throw too.
    .catch(() => undefined);
}
