// Waits that an AbortSignal can end.

/** `setTimeout` fires at once if its delay has more than 31 bits. */
const TIMER_MAX_SECONDS = 2_000_000;

/** Each signal gets one listener, because Node.js warns of a leak if it has more than ten. */
const listeners = new WeakMap<AbortSignal, Set<() => void>>();

/** Calls `listener` once the signal is aborted, unless the returned function was called before. */
export function onAbort(
  signal: AbortSignal | undefined,
  listener: (reason: unknown) => void,
): () => void {
  if (signal?.aborted) listener(signal.reason);
  if (!signal || signal.aborted) return () => undefined;
  const all = listeners.get(signal) ?? new Set();
  if (!listeners.has(signal)) {
    listeners.set(signal, all);
    signal.addEventListener("abort", () => all.forEach((each) => each()), { once: true });
  }
  const call = (): void => listener(signal.reason);
  all.add(call);
  return () => void all.delete(call);
}

/** Settles like `work`, or rejects as soon as the signal is aborted. */
export function abortable<T>(work: Promise<T>, signal?: AbortSignal): Promise<T> {
  if (!signal) return work;
  return new Promise((resolve, reject) => {
    void work.then(resolve, reject).finally(onAbort(signal, reject));
  });
}

/** Calls `action` after any time, which can be infinite, unless the returned function is called. */
export function after(seconds: number, action: () => void): () => void {
  let timer: ReturnType<typeof setTimeout>;
  const wait = (left: number): void => {
    const next = left > TIMER_MAX_SECONDS ? () => wait(left - TIMER_MAX_SECONDS) : action;
    timer = setTimeout(next, Math.max(0, Math.min(left, TIMER_MAX_SECONDS)) * 1000);
  };
  wait(seconds);
  return () => clearTimeout(timer);
}

export async function pause(seconds: number, signal?: AbortSignal): Promise<void> {
  let cancel: (() => void) | undefined;
  try {
    await abortable(new Promise<void>((wake) => (cancel = after(seconds, wake))), signal);
  } finally {
    cancel?.();
  }
}

const { setImmediate } = globalThis as { setImmediate?: (action: () => void) => void };

/** Resolves after all reactions to settled promises have run. */
export function nextTask(): Promise<void> {
  return setImmediate ? new Promise((resolve) => setImmediate(resolve)) : pause(0);
}

/** Returns the seconds to wait after this many failures in a row. */
export function backoff(failures: number): number {
  return Math.min(1, 0.05 * 2 ** failures) * (0.5 + Math.random() / 2);
}

/** Returns the seconds of a clock that never jumps. */
export function now(): number {
  return performance.now() / 1000;
}

/** Yields the chunks of a body. Throws if it is silent for too long. */
export async function* chunks(
  message: Response | Request,
  silenceSeconds: number,
  signal?: AbortSignal,
): AsyncGenerator<Uint8Array<ArrayBuffer>> {
  const reader = message.body?.getReader();
  let timer: ReturnType<typeof setTimeout> | undefined;
  try {
    while (reader) {
      const silence = new Promise<never>((_, reject) => {
        timer = setTimeout(reject, silenceSeconds * 1000, new Error("the node sends nothing"));
      });
      const { done, value } = await abortable(Promise.race([reader.read(), silence]), signal);
      clearTimeout(timer);
      if (done) return;
      yield value;
    }
  } finally {
    clearTimeout(timer);
    // This fails only if the connection is closed already.
    reader?.cancel().catch(() => undefined);
  }
}
