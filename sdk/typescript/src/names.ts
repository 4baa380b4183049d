// Gives steps and waits names that are the same in each run.

import type { Step } from "./lease.js";
import type { Member } from "./race.js";

/** The names of one call. */
export interface CallNames {
  /** No other call gets these names. */
  taken: string[];
  /** The name of the record of each member. A step or a single wait has one member. */
  records: string[];
}

/** The names that one run has used. */
export class Names {
  readonly #taken = new Set<string>();
  /** The waits that races have adopted, and that have finished after their winners. */
  readonly #late: { base: string; step: Step }[] = [];

  has(name: string): boolean {
    return this.#taken.has(name);
  }

  free(names: string[]): void {
    for (const name of names) this.#taken.delete(name);
  }

  forStep(base: string): CallNames {
    const name = this.#take(base);
    return { taken: [name], records: [name] };
  }

  forWait(prefix: string, wait: Member, stored: Step[]): CallNames {
    const name = this.#take(prefix + baseOf(wait));
    return { taken: [name], records: [this.#takeLate(wait, name, false, stored) ?? name] };
  }

  /** Names the members after the race, unless an earlier run has stored them as single waits. */
  forRace(prefix: string, name: string, members: Member[], stored: Step[]): CallNames {
    const race = this.#take(`${prefix}race:${name}`);
    const own = members.map((member) => `${race}/${member.name}`);
    for (const each of own) this.#taken.add(each);
    const adopted = hasAny(stored, own) ? undefined : this.#adopt(prefix, members, stored);
    return { taken: [race, ...own, ...(adopted?.taken ?? [])], records: adopted?.records ?? own };
  }

  /** Takes the names that the members would have as single waits, if any of those is stored. */
  #adopt(prefix: string, members: Member[], stored: Step[]): CallNames | undefined {
    const taken = members.map((member) => this.#take(prefix + baseOf(member)));
    const hasBegun = hasAny(stored, taken);
    const records = taken.map(
      (name, at) => this.#takeLate(members[at] as Member, name, hasBegun, stored) ?? name,
    );
    if (!hasAny(stored, records)) return void this.free(taken);
    const ended = stored.filter(({ name, state }) => state !== "waiting" && records.includes(name));
    for (const step of ended.slice(1)) {
      this.#late.push({ base: baseOf(members[records.indexOf(step.name)] as Member), step });
    }
    return { taken, records };
  }

  /**
   * Returns the name of the late wait that replaces the wait `name`. A signal goes to the next wait
   * for it. Any other result goes only to a stored race that has shared the wait.
   */
  #takeLate(wait: Member, name: string, hasBegun: boolean, stored: Step[]): string | undefined {
    if (this.#late.length === 0 || finished(stored, [name])) return undefined;
    const isShared = hasBegun && !hasAny(stored, [name]);
    const at = this.#late.findIndex(
      ({ base, step }) => base === baseOf(wait) && (isShared || step.state === "signalled"),
    );
    return at < 0 ? undefined : this.#late.splice(at, 1)[0]?.step.name;
  }

  /** Takes the first free one of `base`, `base#2`, `base#3` and so on. */
  #take(base: string): string {
    let name = base;
    for (let n = 2; this.#taken.has(name); n += 1) name = `${base}#${n}`;
    this.#taken.add(name);
    return name;
  }
}

/** Returns the name of a single wait, without its prefix and its number. */
export function baseOf({ signal, children }: Member): string {
  if (signal !== undefined) return `wait:${signal}`;
  return children ? "join" : "sleep";
}

/** Returns the earliest finished record that has one of these names. */
export function finished(steps: Step[], names: string[]): Step | undefined {
  return steps.find(({ name, state }) => state !== "waiting" && names.includes(name));
}

export function hasAny(steps: Step[], names: string[]): boolean {
  return steps.some(({ name }) => names.includes(name));
}
