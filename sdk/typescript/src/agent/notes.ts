// The notes on an agent's steps. Operators read them, so they have no text of a user or a model.

import { isA, tried } from "../failure.js";
import type { Usage } from "../parts.js";
import { byteLength } from "../results.js";
import { NOTE_MAX_BYTES } from "../writes.js";
import type { Context } from "./options.js";

export interface Facts {
  /** The name of the tool as the model has written it. */
  tool?: string;
  /** The id of the model, for a call that has no usage. */
  model?: string;
  usage?: Usage;
  /** The class of the error. */
  error?: string;
}

const CLASS = /^_*([A-Za-z$][\w$]{0,39})/;

/** Returns the class of an error. Its `name` is left out, because that can be any text. */
export function classOf(error: unknown): string {
  const prototype = isA(error, Error) ? tried(() => Object.getPrototypeOf(error) as Error) : null;
  return tried(() => CLASS.exec(prototype?.constructor.name ?? "")?.[1]) ?? "Error";
}

/** Sets the note of the running step. Its work has begun at this `performance.now()`. */
export function note({ job, tools }: Context, began: number, facts: Facts): void {
  const { tool, usage, model = usage?.model, error } = facts;
  // A model can make the name of a tool up from a user's text.
  const isUnknown = tool !== undefined && !Object.hasOwn(tools, tool);
  const rest = {
    ms: Math.round(performance.now() - began),
    in: usage?.inputTokens,
    out: usage?.outputTokens,
    estimated: usage?.estimated,
    error,
  };
  for (let most = NOTE_MAX_BYTES; most > 0; most -= 1) {
    const names = { model: short(model, most), tool: isUnknown ? "" : short(tool, most) };
    const text = JSON.stringify({ ...names, ...rest });
    if (byteLength(text) <= NOTE_MAX_BYTES) return job.note(text);
  }
}

function short(name: string | undefined, most: number): string | undefined {
  if (name === undefined) return undefined;
  const characters = [...name.toWellFormed()];
  return characters.slice(0, most).join("") + (characters.length > most ? "…" : "");
}
