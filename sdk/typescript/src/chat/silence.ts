// Measures the silence of an answer, and meanwhile asks for the state of its job.

import type { Sighting } from "./watch.js";

/** The time between two polls is a tenth of the silence, up to this. */
const POLL_MAX_SECONDS = 5;
/** The time after a refused poll. The group may still be created. */
const REFUSED_SECONDS = 30;

/** The time since the last token or change of a row. */
export class Silence {
  seconds = 0;
  /** The result of the last poll, and the time for which the job had then been in that state. */
  last: (Sighting & { seconds: number }) | undefined;
  #stateSince = 0;
  #nextPoll = 0;

  constructor(
    private readonly source: { look: () => Promise<Sighting>; timeoutSeconds: number },
    private readonly onResult: () => void,
  ) {}

  /** Begins a poll if one is due. It runs in the background, so it delays no token. */
  poll(): void {
    const { seconds } = this;
    if (seconds < this.#nextPoll) return;
    this.#nextPoll = Infinity;
    this.source.look().then(
      (sighting) => this.#note(sighting, seconds),
      // An outage says nothing about the job, and the subscriptions report lasting errors.
      () => (this.#nextPoll = seconds),
    );
  }

  #note(sighting: Sighting, at: number): void {
    if (this.last && this.last.standing !== sighting.standing) this.#stateSince = at;
    this.last = { ...sighting, seconds: at - this.#stateSince };
    const isRefused = sighting.standing === "unknown";
    const pause = isRefused ? REFUSED_SECONDS : Math.min(at / 10, POLL_MAX_SECONDS);
    const deadline = this.#stateSince + this.source.timeoutSeconds;
    this.#nextPoll = Math.min(at + pause, deadline > at ? deadline : Infinity);
    this.onResult();
  }
}
