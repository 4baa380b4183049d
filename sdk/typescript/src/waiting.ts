// Waits that an AbortSignal can end.

/** Settles like `work`, or rejects as soon as the signal is aborted. */
export function abortable<T>(work: Promise<T>, signal?: AbortSignal): Promise<T> {
  if (!signal) return work;
  return new Promise((resolve, reject) => {
    const abort = (): void => reject(signal.reason as Error);
    if (signal.aborted) abort();
    signal.addEventListener("abort", abort);
    void work.then(resolve, reject).finally(() => signal.removeEventListener("abort", abort));
  });
}

export async function pause(seconds: number, signal?: AbortSignal): Promise<void> {
  let timer: ReturnType<typeof setTimeout> | undefined;
  try {
    await abortable(new Promise((wake) => (timer = setTimeout(wake, seconds * 1000))), signal);
  } finally {
    clearTimeout(timer);
  }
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
  response: Response,
  silenceSeconds: number,
  signal?: AbortSignal,
): AsyncGenerator<Uint8Array<ArrayBuffer>> {
  const reader = response.body?.getReader();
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
