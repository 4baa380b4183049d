// Reads what a model produces, for as long as it is wanted.

import { abortable } from "./waiting.js";

export type Source<T> = AsyncIterable<T> | Iterable<T> | ReadableStream<T>;

interface Reader<T> {
  next: () => IteratorResult<T> | Promise<IteratorResult<T>>;
  return?: () => unknown;
}

function open<T>(source: Source<T>): Reader<T> {
  const any = source as Partial<ReadableStream<T> & AsyncIterable<T>>;
  // The iterator of a stream cannot cancel it during a read, but its reader can.
  const reader = any.getReader?.();
  if (reader) return { next: () => reader.read(), return: () => reader.cancel() };
  return any[Symbol.asyncIterator]?.() ?? (source as Iterable<T>)[Symbol.iterator]();
}

/**
 * Yields the items of a source. At the signal it ends at once and without an error, also if the
 * source hangs or throws. It cancels a source that it has not read to its end.
 */
export async function* readUntil<T>(source: Source<T>, signal: AbortSignal): AsyncGenerator<T> {
  const reader = open(source);
  let isDone;
  try {
    while (!signal.aborted) {
      const item = await abortable(Promise.resolve(reader.next()), signal);
      isDone = item.done;
      if (item.done) return;
      yield item.value;
    }
  } catch (error) {
    if (!signal.aborted) throw error;
  } finally {
    // A generator that hangs also hangs in `return`, so nothing waits for that.
    if (!isDone) new Promise((resolve) => resolve(reader.return?.())).catch(() => undefined);
  }
}
