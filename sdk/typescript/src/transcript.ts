// The streams of one run of a job to one table and question, which readers join.

/** One call of `job.stream`. */
export interface Streaming {
  /** Its text, once it has returned. */
  text?: string;
  /** Returns true if it has failed, or the step that it belongs to. */
  isVoid: () => boolean;
}

/** Where a stream continues. */
export interface Start {
  /** The value of the column `attempt`. */
  attempt: string;
  /** The next `n` of this attempt, which a table in memory gets. */
  numbers: { next: number };
  /** If the stream replaces an attempt, the text of the earlier streams that still count. */
  repeated: string | undefined;
}

/** The number of a restart has a fixed width, because readers compare attempts as texts. */
const RESTART_DIGITS = 6;

/** Readers show only the latest attempt, so a new one takes the text of a failure back. */
export class Transcript {
  #streams: Streaming[] = [];
  #restarts = 0;
  #numbers = { next: 0 };

  constructor(private readonly leaseId: string) {}

  add(stream: Streaming): Start {
    const kept = this.#streams.filter(({ isVoid }) => !isVoid());
    // A new attempt would hide the rest of a stream that is still running.
    const restarts =
      kept.length < this.#streams.length && kept.every(({ text }) => text !== undefined);
    if (restarts) [this.#restarts, this.#numbers] = [this.#restarts + 1, { next: 0 }];
    this.#streams = [...(restarts ? kept : this.#streams), stream];
    const number = String(this.#restarts).padStart(RESTART_DIGITS, "0");
    return {
      attempt: this.#restarts === 0 ? this.leaseId : `${this.leaseId}.${number}`,
      numbers: this.#numbers,
      repeated: restarts ? kept.map(({ text }) => text).join("") : undefined,
    };
  }
}
