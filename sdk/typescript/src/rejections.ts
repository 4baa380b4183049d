// Keeps the end of a job's run from ending the process as an unhandled rejection.

import { ChildFailed } from "./children.js";
import { WaitTimeout } from "./errors.js";
import { isA } from "./failure.js";

interface Process {
  execArgv?: string[];
  env?: Record<string, string | undefined>;
  on?: (event: string, listener: (reason: unknown) => void) => void;
  off?: (event: string, listener: (reason: unknown) => void) => void;
  listenerCount?: (event: string) => number;
}

const EVENT = "unhandledRejection";
const process = (globalThis as { process?: Process }).process;
const expected = new WeakSet<object>();
/** Without the second listener, Node.js prints a warning when the promise is awaited. */
const LISTENERS = { unhandledRejection: onRejection, rejectionHandled: (): void => undefined };
let workers = 0;

/** Notes the reason for which a run ends, with which any promise of its handler can reject. */
export function expectRejection(reason: unknown): void {
  if (reason instanceof Error) expected.add(reason);
}

/** Ignores the expected rejections in the whole process, until the returned function is called. */
export function ignoreExpectedRejections(): () => void {
  const listeners = Object.entries(LISTENERS);
  if (workers++ === 0) for (const each of listeners) process?.on?.(...each);
  return () => {
    if (--workers === 0) for (const each of listeners) process?.off?.(...each);
  };
}

/** A listener turns the default of Node.js off, so this restores it for other rejections. */
function onRejection(reason: unknown): void {
  if (isExpected(reason) || process?.listenerCount?.(EVENT) !== 1) return;
  const flags = [process.env?.NODE_OPTIONS, ...(process.execArgv ?? [])].join(" ");
  if (!/--unhandled-rejections[= ](warn|none|strict)/.test(flags)) throw reason;
}

export function isExpected(reason: unknown): boolean {
  return expected.has(reason as object) || isA(reason, WaitTimeout) || isA(reason, ChildFailed);
}
