// Chooses the node for requests, and finds nodes that hang.

import { after, now } from "./waiting.js";

/** A request or stream that waits for a node. */
interface Watch {
  since: number;
  /** The silence after which the node is probed. */
  quietSeconds: number;
  fail: (error: Error) => void;
}

export class Node {
  heardAt = -Infinity;
  /** True from the verdict until the node responds again. */
  isHung = false;
  /** The start of the probes of a silent node, and the ticks since then. */
  doubt: { since: number; ticks: number } | undefined;
  probe: AbortController | undefined;
  /** True if no other node is left, so that its probe must outlast the requests that fail. */
  isLastHope = false;
  readonly watches = new Set<Watch>();

  constructor(readonly url: string) {}

  /** Notes a sign of life. */
  hear(): void {
    [this.heardAt, this.isHung, this.doubt] = [now(), false, undefined];
  }
}

/** The wait for a probe is counted in ticks, so that a stall of this process counts only once. */
const TICK_SECONDS = 0.25;
/** The other nodes are probed too after this many ticks, and probes that have failed repeat. */
const PROBE_TICKS = 4;
const VERDICT_TICKS = 8;
const PROBE_SECONDS = 3;

/** The nodes of a client. A slow response is no fault, as long as its node responds to probes. */
export class Nodes {
  /** True once any node has responded. */
  hasConnected = false;
  preferred: Node;
  readonly all: Node[];
  #ticker: ReturnType<typeof setInterval> | undefined;

  constructor(urls: string[]) {
    this.all = urls.map((url) => new Node(url));
    this.preferred = this.all[0] as Node;
  }

  /** Prefers the next node after a failure of this one. It skips those that still hang. */
  leave(node: Node): void {
    if (this.preferred !== node) return;
    const others = this.#others(node);
    this.preferred = others.find((other) => !other.isHung) ?? node;
    for (const other of others.filter(({ isHung }) => isHung)) {
      other.isLastHope = this.preferred === node;
      void this.#probe(other);
    }
  }

  /** Calls `fail` if the node hangs while another responds, until the returned function is called. */
  watch(node: Node, quietSeconds: number, fail: (error: Error) => void): () => void {
    if (this.all.length === 1) return () => undefined;
    const watch = { since: now(), quietSeconds, fail };
    node.watches.add(watch);
    this.#ticker ??= setInterval(() => this.all.forEach(this.#judge), TICK_SECONDS * 1000);
    return () => {
      node.watches.delete(watch);
      if (node.watches.size === 0) node.doubt = undefined;
      if (this.all.some((each) => each.watches.size > 0)) return;
      clearInterval(this.#ticker);
      this.#ticker = undefined;
      for (const each of this.all) if (!each.isLastHope) each.probe?.abort();
    };
  }

  readonly #judge = (node: Node): void => {
    const isDue = ({ since, quietSeconds }: Watch): boolean =>
      now() - Math.max(since, node.heardAt) >= quietSeconds;
    if (!node.doubt && ![...node.watches].some(isDue)) return;
    const { since, ticks } = (node.doubt ??= { since: now(), ticks: 0 });
    node.doubt.ticks += 1;
    const others = this.#others(node);
    const successor = [this.preferred, ...others].find((other) => other.heardAt > since);
    if (successor && ticks >= VERDICT_TICKS) {
      [this.preferred, node.isHung, node.doubt] = [successor, true, undefined];
      for (const { fail } of [...node.watches]) fail(new Error("the node hangs"));
    } else if (ticks % PROBE_TICKS === 0) {
      for (const each of ticks > 0 ? [node, ...others] : [node]) void this.#probe(each);
    }
  };

  /** Returns the other nodes, beginning with the next one. */
  #others(node: Node): Node[] {
    const at = this.all.indexOf(node);
    return [...this.all.slice(at + 1), ...this.all.slice(0, at)];
  }

  async #probe(node: Node): Promise<void> {
    if (node.probe) return;
    const probe = (node.probe = new AbortController());
    const cancel = after(PROBE_SECONDS, () => probe.abort());
    try {
      const init = { signal: probe.signal, cache: "no-store" } as const;
      const response = await fetch(`${node.url}/v1/api/healthcheck`, init);
      // A proxy responds with 502 or 504 in the place of its node.
      if (response.status < 500) node.hear();
      await response.arrayBuffer();
    } catch {
      // The node stays silent.
    } finally {
      cancel();
      [node.probe, node.isLastHope] = [undefined, false];
    }
  }
}
