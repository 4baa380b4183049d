// Finds out who awaits a promise through async functions, which tell the promise nothing.
//
// V8 builds an async stack trace by following pending promises to their only reaction. So the trace
// ends at a race that is decided. It also ends at a promise with several reactions, and other
// engines have none, so only a found awaiter is certain.

/** `scope` is a handler or a tool, which can have waits. */
export type Awaiter = "scope" | "step";

const FRAMES_MAX = 100;

/** Each awaits a value, in a frame that `awaiterOf` knows by its name. */
export const frames = {
  duetAwaitsScope: async (work: unknown): Promise<unknown> => await work,
  duetAwaitsStep: async (work: unknown): Promise<unknown> => await work,
};

/** Returns the awaiter of the promise that the engine's own `resolve` settles. Never calls that. */
export function awaiterOf(resolve: object): Promise<Awaiter | undefined> {
  return new Promise((report) => {
    const probe = async (): Promise<void> => {
      await Promise.resolve();
      const [, kind] = /duetAwaits(Scope|Step)/.exec(trace()) ?? [];
      report(kind?.toLowerCase() as Awaiter | undefined);
      await new Promise(() => undefined);
    };
    void probe().then(resolve as () => void);
  });
}

function trace(): string {
  const limit: unknown = Reflect.get(Error, "stackTraceLimit");
  Reflect.set(Error, "stackTraceLimit", FRAMES_MAX);
  const error = new Error();
  Reflect.set(Error, "stackTraceLimit", limit);
  return String(error.stack);
}
