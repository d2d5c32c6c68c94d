// Network between one reader and the edges, which get the posts in turn.
//
// Faults: a `late` post arrives after those of the next step, and so does the copy of one that comes `twice`. An `unanswered` post loses its reply.
// While the reader is `offline`, nothing arrives.

import { setImmediate as nextTurn } from "node:timers/promises";

export const AGENT = "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Safari/537.36";

export class Line {
  fault;
  /** Deliveries that wait for a later step. */
  delayed = [];
  #turn = 0;
  #queue = Promise.resolve();

  constructor(edges, address) {
    this.edges = edges;
    this.address = address;
  }

  nextEdge() {
    return this.edges[this.#turn++ % this.edges.length];
  }

  /** Returns the reply to a post of a page. */
  async post(origin, body) {
    const { fault } = this;
    const deliver = () => this.#deliver(origin, body);
    if (fault === "offline") throw new TypeError(fault);
    if (fault === "late") return new Promise((resolve) => this.delayed.push(() => resolve(deliver())));
    if (fault === "twice") this.delayed.push(deliver);
    const reply = await deliver();
    if (fault === "unanswered") throw new TypeError(fault);
    return reply;
  }

  /** Posts one at a time, so that a seed always has the same order. */
  #deliver(origin, body) {
    const edge = this.nextEdge();
    this.lastEdge = edge;
    this.#queue = this.#queue.then(() => edge.post(body, { origin, "user-agent": AGENT, "x-forwarded-for": this.address }));
    return this.#queue;
  }

  /** Makes these deliveries, and waits until the page has handled all replies. */
  async settle(deliveries = []) {
    for (const deliver of deliveries) deliver();
    for (let awaited; awaited !== this.#queue; ) {
      awaited = this.#queue;
      await awaited;
      await nextTurn();
    }
  }
}
