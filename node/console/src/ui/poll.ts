// Loads data again and again.

import { useCallback, useEffect, useState } from "preact/hooks";

export interface Polled<T> {
  /** The last result. It stays while later attempts fail. */
  data?: T;
  error?: unknown;
  refresh: () => void;
}

/** Waits for this long, and then until the tab is shown. An abort ends the wait. */
export async function pause(ms: number, signal: AbortSignal): Promise<void> {
  const any = (source: EventTarget, type: string): Promise<void> =>
    new Promise((resolve) => {
      const done = new AbortController();
      const end = (): void => resolve(done.abort());
      source.addEventListener(type, end, { signal: done.signal });
      signal.addEventListener("abort", end, { signal: done.signal });
    });
  if (!signal.aborted) await any(AbortSignal.timeout(ms), "abort");
  while (document.hidden && !signal.aborted) await any(document, "visibilitychange");
}

/** Calls `load` now, whenever it changes, and `ms` after each result. Failures are tried again. */
export function usePoll<T>(load: (signal: AbortSignal) => Promise<T>, ms?: number): Polled<T> {
  const [state, setState] = useState<Omit<Polled<T>, "refresh">>({});
  const [round, setRound] = useState(0);
  useEffect(() => {
    const control = new AbortController();
    const { signal } = control;
    void (async () => {
      while (!signal.aborted) {
        try {
          const data = await load(signal);
          if (!signal.aborted) setState({ data });
          if (ms === undefined) return;
          await pause(ms, signal);
        } catch (error) {
          if (!signal.aborted) setState(({ data }) => ({ data, error }));
          await pause(2_000, signal);
        }
      }
    })();
    return () => control.abort();
  }, [load, ms, round]);
  const refresh = useCallback(() => setRound((round) => round + 1), []);
  return { ...state, refresh };
}
