// Reads the notes that agents put on their steps. docs/history.md has their format.

export interface Note {
  model?: string;
  /** Empty for a tool that the agent lacks. */
  tool?: string;
  ms?: number;
  /** The tokens of the input and the output. */
  in?: number;
  out?: number;
  estimated?: boolean;
  /** The class of the error. */
  error?: string;
}

type Attempt = { steps: { note?: string | null }[] | null; steps_omitted: number | bigint };

const TYPES = new Map([
  ...["model", "tool", "error"].map((field) => [field, "string"] as const),
  ...["ms", "in", "out"].map((field) => [field, "number"] as const),
  ["estimated", "boolean"],
]);

/** A condition on `system.deliveries` that holds for each attempt with an error in a note. */
export const MAY_HAVE_ERROR = String.raw`strpos(steps::text, '\"error\"') > 0`;

/** Returns undefined for any other note, which is plain text. */
export function parseNote(text: string | null | undefined): Note | undefined {
  if (!text?.startsWith("{")) return undefined;
  let note: Note;
  try {
    note = JSON.parse(text) as Note;
  } catch {
    return undefined;
  }
  const fits = Object.entries(note).every(
    ([field, value]) => TYPES.get(field) === typeof value && !(Number(value) < 0),
  );
  return fits && (note.model ?? note.tool) !== undefined ? note : undefined;
}

export function notesOf({ deliveries }: { deliveries: Attempt[] }): Note[] {
  return deliveries.flatMap(({ steps }) => steps ?? []).flatMap((of) => parseNote(of.note) ?? []);
}

export const isFailedTool = (note: Note): boolean => note.tool !== undefined && !!note.error;

/** Returns true if an agent has had more steps than the history lists, so a failure can be missing. */
export function hasUnlistedSteps({ deliveries }: { deliveries: Attempt[] }): boolean {
  return notesOf({ deliveries: deliveries.filter((of) => of.steps_omitted > 0) }).length > 0;
}
