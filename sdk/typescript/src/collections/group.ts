// Moves the collections of a client through the log together, so that a join sees whole commits.

import { after, onAbort } from "../waiting.js";
import type { Feed } from "./feed.js";
import { inOneStep } from "./view.js";

/** A log index usually arrives with a change. After this time, the stream is reopened for it. */
const PATIENCE_SECONDS = 0.25;

/** The collections of one client. */
export class Group {
  readonly #feeds = new Set<Feed>();
  readonly #page = (globalThis as { document?: Partial<Document> }).document;
  /** All commits up to this log index are shown, unless a write in flight delays them. */
  #reached = Infinity;
  /** The log index of the newest commit for which the other feeds are expected. */
  #expected = 0;
  /** The log indexes of the commits that have changed several collections, until they are shown. */
  readonly #shared = new Set<number>();
  /** The feeds whose writes in flight delay such a commit. All others wait for them. */
  #holders = new Set<Feed>();
  readonly #waits = new Set<() => void>();
  #tasks = 0;
  /** The log index of the latest write that has its response. */
  lastWritten = 0;
  #lastWrite: Promise<unknown> = Promise.resolve();

  get feeds(): ReadonlySet<Feed> {
    return this.#feeds;
  }

  add(feed: Feed): void {
    this.#feeds.add(feed);
    this.#adjust();
    onAbort(feed.signal, () => {
      this.#feeds.delete(feed);
      this.#adjust();
      // A listener may have ended the feed in the middle of a step.
      queueMicrotask(this.#advance);
    });
  }

  /** Runs `work`, during which the collections are connected even in a hidden tab. */
  async connected(work: () => Promise<void>): Promise<void> {
    this.#tasks += 1;
    this.#adjust();
    try {
      await work();
    } finally {
      this.#tasks -= 1;
      this.#adjust();
    }
  }

  /** Sends a write after the earlier ones have their responses, because it can depend on them. */
  inTurn<T>(send: () => Promise<T>): Promise<T> {
    const sending = this.#lastWrite.then(send);
    this.#lastWrite = sending.catch(() => undefined);
    return sending;
  }

  /** Waits until all collections have passed a log index that is committed. */
  async passed(logIndex: number, patienceSeconds = PATIENCE_SECONDS): Promise<void> {
    const cancel = this.#expect(logIndex, patienceSeconds);
    await this.until(() => this.#reached >= logIndex);
    cancel();
  }

  /** Waits until `isDone` returns true after a step, or at most for this time. */
  until(isDone: () => boolean, seconds = Infinity): Promise<void> {
    return new Promise((resolve) => {
      const check = (): void => void (isDone() && end());
      const cancel = seconds < Infinity ? after(seconds, end) : undefined;
      const waits = this.#waits.add(check);
      function end(): void {
        cancel?.();
        waits.delete(check);
        resolve();
      }
      check();
    });
  }

  /** Connects or disconnects. Without TLS, all tabs share six connections to a node. */
  readonly #adjust = (): void => {
    const feeds = [...this.#feeds];
    if (feeds.length > 0) this.#page?.addEventListener?.("visibilitychange", this.#adjust);
    else this.#page?.removeEventListener?.("visibilitychange", this.#adjust);
    const isNeeded =
      !this.#page?.hidden || this.#tasks > 0 || feeds.some((it) => it.options.whileHidden);
    for (const feed of feeds) {
      if (isNeeded) feed.connect(this.#advance);
      else feed.disconnect();
    }
  };

  /** Returns the feeds that have a place in the log. */
  #durable(): Feed[] {
    return [...this.#feeds].filter((feed) => feed.passed !== undefined && !feed.isInMemory);
  }

  #expect(logIndex: number, patienceSeconds: number): () => void {
    return after(patienceSeconds, () => {
      for (const feed of this.#feeds) {
        if (!feed.isInMemory && (feed.passed ?? 0) < logIndex) feed.catchUp();
      }
    });
  }

  /** Shows the commits that all feeds have passed. */
  readonly #advance = (): void => {
    for (const feed of [...this.#feeds]) if (feed.isInMemory) feed.show(Infinity);
    const feeds = this.#durable();
    const passed = Math.min(...feeds.map((feed) => feed.passed ?? 0));
    for (const feed of feeds) feed.mergeAfter(passed);
    const earliest = Math.max(0, ...feeds.map((feed) => feed.earliest));
    if (passed >= earliest) {
      this.#show(feeds, passed);
      this.#reached = passed;
    }
    const newest = Math.max(earliest, ...feeds.map((feed) => feed.commits.at(-1)?.logIndex ?? 0));
    if (newest > passed && newest !== this.#expected) this.#expect(newest, PATIENCE_SECONDS);
    this.#expected = newest > passed ? newest : 0;
    for (const check of [...this.#waits]) check();
  };

  #show(feeds: Feed[], logIndex: number): void {
    const seen = new Set<number>();
    // Merged commits and resets do not tell which commits they contain.
    const isUnknown = feeds.some((feed) => feed.view.hasLoaded && feed.earliest > this.#reached);
    for (const index of feeds.flatMap((feed) => feed.due(logIndex))) {
      (isUnknown || seen.has(index) ? this.#shared : seen).add(index);
    }
    const free: Feed[] = [];
    for (const feed of feeds.filter((it) => it.due(logIndex).length > 0)) {
      const held = feed.view.hasLoaded ? feed.view.held() : undefined;
      if (held && feed.due(logIndex).some((at) => this.#shared.has(at))) this.#hold(feed, held);
      if (held) feed.show(logIndex);
      else free.push(feed);
    }
    if (this.#holders.size === 0) this.#shared.clear();
    // A write can wait for the first rows of another collection.
    const now = free.filter((feed) => this.#holders.size === 0 || !feed.view.hasLoaded);
    const show = (): void => now.forEach((feed) => feed.show(logIndex));
    if (now.length > 1) inOneStep(show);
    else show();
  }

  /** Makes the other collections wait until a holder shows its commits, and then follow at once. */
  #hold(feed: Feed, held: Promise<void>): void {
    const holders = this.#holders;
    if (holders.has(feed)) return;
    holders.add(feed);
    feed.view.onRelease(held, () => {
      if (holders !== this.#holders) return;
      this.#holders = new Set();
      this.#shared.clear();
      holders.delete(feed);
      const late = this.#durable().filter(
        (it) => holders.has(it) || it.due(this.#reached).length > 0,
      );
      inOneStep(() => late.forEach((it) => it.show(this.#reached, { isUrgent: true })));
    });
  }
}
