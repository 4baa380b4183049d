// Carries the subscriptions of a user on few connections, because a browser without TLS has six.

import type { EventSourceMessage } from "eventsource-parser";

import { Connection, events } from "./connection.js";
import { AuthenticationError, DuetError, fromBody, Unavailable } from "./errors.js";
import { isWorkerd } from "./platform.js";
import { LASTING } from "./request.js";
import type { Event, Subscription } from "./subscription.js";
import type { Stream, Transport } from "./transport.js";
import type { User } from "./user.js";
import { after, backoff, now, onAbort, pause } from "./waiting.js";

/** The most subscriptions that a node accepts for one stream. */
const MEMBERS_MAX = 100;
/** New subscriptions wait while this many connections are loading. */
const LOADING_MAX = 2;
/** Changes of the subscriptions gather for this time, so that they reopen a stream only once. */
const GATHER_SECONDS = 0.005;
/** The longest time for which each subscription has its own stream after a refusal. */
const APART_MAX_SECONDS = 60;
const KINDS = ["row", "ready", "insert", "update", "delete", "reset"];

/** The streams of one user. It reopens them with the position of each subscription. */
export class Streams {
  static readonly #all = new WeakMap<User, Streams>();
  readonly #waiting = new Set<Subscription>();
  readonly #connections = new Set<Connection>();
  #next: { at: number; cancel: () => void } | undefined;
  /** The refusals of shared streams in a row, and the time of the next try. */
  #refusals = 0;
  #apartUntil = 0;

  private constructor(
    private readonly transport: Transport,
    private readonly user: User,
  ) {}

  static of(transport: Transport, user: User): Streams {
    // The subscriptions may belong to different requests, which cannot share a connection.
    if (isWorkerd()) return new Streams(transport, user);
    const streams = Streams.#all.get(user) ?? new Streams(transport, user);
    Streams.#all.set(user, streams);
    return streams;
  }

  /** Delivers the events of a subscription until it is closed or fails. */
  add(subscription: Subscription): void {
    this.#enqueue(subscription);
    onAbort(subscription.signal, () => {
      this.#waiting.delete(subscription);
      for (const connection of this.#connections) this.#evict(connection, [subscription]);
      this.#schedule();
    });
  }

  /** Resumes a subscription on a new connection, whose `ready` covers all earlier writes. */
  reopen(subscription: Subscription): void {
    for (const one of this.#connections) one.isOutdated ||= one.members.has(subscription);
    this.#schedule();
  }

  #enqueue(subscription: Subscription): void {
    if (subscription.signal.aborted) return;
    this.#waiting.add(subscription);
    this.#schedule();
  }

  /** Enqueues a subscription after a wait, which rejects if its reader leaves. */
  #enqueueAfter(wait: Promise<void>, subscription: Subscription): void {
    wait.then(() => this.#enqueue(subscription)).catch(() => undefined);
  }

  #schedule(seconds = GATHER_SECONDS): void {
    const at = now() + seconds;
    if (this.#next && this.#next.at <= at) return;
    this.#next?.cancel();
    this.#next = { at, cancel: after(seconds, () => this.#arrange()) };
  }

  /** Puts the waiting subscriptions together with those of the connections that have loaded. */
  #arrange(): void {
    this.#next = undefined;
    const apartSeconds = this.#apartUntil - now();
    const size = apartSeconds > 0 ? 1 : MEMBERS_MAX;
    const open = [...this.#connections].filter(
      (one) => one.members.size < size && !one.isThrottled,
    );
    const loaded = open.filter((one) => one.loading.size === 0);
    const isDue = this.#waiting.size > 0 || loaded.length > 1 || loaded[0]?.isOutdated;
    if (isDue && open.length - loaded.length < LOADING_MAX) {
      const all = [...loaded.flatMap((one) => this.#remove(one)), ...this.#waiting];
      this.#waiting.clear();
      while (all.length > 0) void this.#run(new Connection(all.splice(0, size)));
    }
    if (apartSeconds > 0 && this.#connections.size > 1) this.#schedule(apartSeconds);
  }

  /** Removes members, by default all, and returns them. */
  #remove(connection: Connection, subscriptions?: Subscription[]): Subscription[] {
    const removed = connection.remove(subscriptions);
    if (connection.members.size === 0) this.#connections.delete(connection);
    if (removed.length > 0) this.#schedule();
    return removed;
  }

  /** Removes members of which the node does not know that they have left. */
  #evict(connection: Connection, subscriptions: Subscription[]): void {
    if (this.#remove(connection, subscriptions).length > 0) connection.isOutdated = true;
  }

  /** Resumes subscriptions after a failure. They share one pause, so that they stay together. */
  #retry(subscriptions: Subscription[]): void {
    const seconds = backoff(Math.min(...subscriptions.map((each) => each.failures++)));
    for (const each of subscriptions) {
      each.interrupt();
      this.#enqueueAfter(pause(seconds, each.signal), each);
    }
  }

  async #run(connection: Connection): Promise<void> {
    const { list, members, end } = connection;
    this.#connections.add(connection);
    for (const each of list) each.rewind();
    const resume = (): void => this.#retry(this.#remove(connection));
    const ignoreDoubts = onAbort(this.user.trust, resume);
    try {
      const stream = await this.transport.open({
        ...connection.request(),
        ...LASTING,
        // If a proxy refuses a shared stream, the subscriptions continue on single ones.
        isPoll: list.length === 1,
        repeat: "evenIfLate",
        timeoutSeconds: 10,
        user: this.user,
        signal: end.signal,
        onFailure: () => members.forEach((each) => each.interrupt()),
      });
      if (list.length > 1) this.#refusals = 0;
      let hasEvents = false;
      for await (const received of events(stream.chunks)) {
        hasEvents ||= received.length > 0;
        for (const each of members) if (each.isLagging) await this.#relieve(connection, each);
        for (const event of received) this.#deliver(connection, stream, event);
      }
      // A proxy may have sent a page in the place of the node.
      if (!hasEvents && !end.signal.aborted) stream.leaveNode();
      resume();
    } catch (error) {
      if (!end.signal.aborted) this.#giveUp(connection, error);
    } finally {
      ignoreDoubts();
    }
  }

  /** Handles an error that sending the same request again cannot cure. */
  #giveUp(connection: Connection, error: unknown): void {
    const members = this.#remove(connection);
    const concernsAll = error instanceof AuthenticationError || error instanceof Unavailable;
    if (connection.list.length === 1 || concernsAll || !(error instanceof DuetError)) {
      return members.forEach((each) => each.fail(error));
    }
    // A proxy has refused the route, or one malformed query has spoiled the request.
    this.#apartUntil = now() + Math.min(2 ** this.#refusals++, APART_MAX_SECONDS);
    for (const each of members) this.#enqueue(each);
  }

  #deliver(connection: Connection, stream: Stream, message: EventSourceMessage): void {
    const { event: kind = "", id, data: text } = message;
    if (kind !== "error" && !KINDS.includes(kind)) return;
    const data = JSON.parse(text) as Event["data"] & { subscription?: number };
    const { list, members, loading } = connection;
    const subscription = list[list.length === 1 ? 0 : (data.subscription ?? -1)];
    if (kind === "error") {
      const error = fromBody(text);
      const ended = this.#remove(connection, subscription && [subscription]);
      if (error instanceof Unavailable) stream.leaveNode();
      if (!error || error.retryable || error.code === "TOKEN_EXPIRED") this.#retry(ended);
      else for (const each of ended) each.fail(error);
    } else if (subscription && members.has(subscription)) {
      subscription.push({ kind, id, data, size: text.length });
      if (kind === "reset") loading.add(subscription);
      if (kind === "ready") loading.delete(subscription);
      if (kind === "ready" && loading.size === 0) {
        connection.isThrottled = false;
        this.#schedule();
      }
    }
  }

  /** Keeps a slow reader from filling the memory, and from holding up the other members. */
  async #relieve(connection: Connection, slow: Subscription): Promise<void> {
    const others = [...connection.members].filter((each) => each !== slow);
    if (slow.isWithinFirstRows && !others.some((each) => each.isWithinFirstRows)) {
      // It could not resume, so it keeps the connection, and the others move.
      connection.isThrottled = true;
      this.#evict(connection, others);
      for (const each of others) this.#enqueue(each);
      await slow.room("some", connection.end.signal);
    } else {
      this.#evict(connection, [slow]);
      slow.rewind();
      this.#enqueueAfter(slow.room("all"), slow);
    }
  }
}
