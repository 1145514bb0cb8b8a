// The controls of a held company in the Raft panel: its pending messages, and the requests that a click makes. Next: raft.js, which
// draws the replicas.

import { attribute, byId, make, prose, Rows, say, span } from "./dom.js";
import { Refusal } from "./stream.js";

/** @typedef {import("./breaker.js").Breaker} Breaker */
/** @typedef {import("./replay.js").Logs} Logs */
/** @typedef {import("./replay.js").Pending} Pending */
/** @typedef {(method: string, path: string, body?: object | number, key?: string) => Promise<any>} Request */

/** A browser opens only a few connections to a node, and the page's streams take two. */
const mostWrites = 2;
/** How often an allocation is tried, until one is in the company that is shown. */
const mostAllocations = 16;
/** After so many milliseconds, a click says that it is waiting, such as for a leader lease to expire. */
const slowClick = 500;

export class Stepper {
  company = 0;
  held = false;
  /** The fault ID of the hold that this page has begun, which ends with the page; 0 if there is none. */
  ownHold = 0;
  /** @type {Pending[]} */
  pending = [];
  /** The serving node's time of the last click's result. Reports that began earlier are out of date. */
  since = 0;
  /** @type {Promise<unknown>} the clicks run one after another */
  queue = Promise.resolve();
  /** @type {Map<number, string>} the page's own allocation in each company */
  blocks = new Map();
  writes = 0;
  written = 0;

  /**
   * @param {Request} ask
   * @param {Breaker} breaker its switch and duration apply to holds and kills, as to every other fault
   * @param {() => number} now the serving node's time
   * @param {() => void} changed
   */
  constructor(ask, breaker, now, changed) {
    this.ask = ask;
    this.breaker = breaker;
    this.now = now;
    this.changed = changed;
    const button = (/** @type {Pending} */ m, /** @type {string} */ action, /** @type {string} */ text) =>
      make("button", { type: "button", "aria-label": `${text} message ${m.id}`, click: () => this.step({ action, id: m.id }) }, text);
    /** @type {Rows<Pending, HTMLLIElement>} */
    this.rows = new Rows(byId("raft-pending"), (m) => make("li", { "data-from": m.from, "data-to": m.to, "data-kind": m.kind }, button(m, "deliver", "Deliver"), button(m, "drop", "Drop"),
      make("b", {}, `${m.id}  n${m.from} → n${m.to}`), make("span", {}, m.text)), () => {});
    byId("raft-write").addEventListener("click", () => this.write());
  }

  /** @param {number} company */
  reset(company) {
    Object.assign(this, { company, held: false, pending: [] });
    this.tell("");
  }

  /** @param {Logs} logs */
  report(logs) {
    if (logs.from_ms < this.since) {
      return;
    }
    if (this.held && !logs.held) {
      this.ownHold = 0;
      this.tell("The hold has ended.");
    }
    this.held = Boolean(logs.held);
    this.pending = logs.pending ?? [];
  }

  /** @param {boolean} live whether the panel shows the present */
  show(live) {
    byId("raft-hold").hidden = !live || !this.held;
    byId("raft-said").hidden = !live;
    byId("raft-idle").hidden = this.pending.length > 0;
    attribute(byId("raft-write"), "disabled", this.writes >= mostWrites);
    this.rows.show(this.pending, (m) => `${m.id} ${m.from} ${m.text}`);
  }

  /** @param {string} text */
  tell(text) {
    byId("raft-said").replaceChildren(...prose(text));
  }

  /**
   * Runs a click's requests after those of earlier clicks, and shows the result.
   * @param {() => Promise<string>} work
   */
  run(work) {
    const waiting = setTimeout(() => this.tell("Waiting for the nodes …"), slowClick);
    this.queue = this.queue.then(work).catch((error) => String(error.message)).then((text) => {
      clearTimeout(waiting);
      this.tell(text);
      this.changed();
    });
  }

  /** Holds the company for the selected duration. It allocates for later writes, so it is only for a cluster with --learn. */
  hold() {
    const duration = this.breaker.lasts();
    this.run(async () => {
      await Promise.race([this.block().catch(() => {}), new Promise((resolve) => setTimeout(resolve, 1000))]); // there may be no leader
      const fault = await this.ask("POST", "v1/faults", { fault: `raft hold ${this.company}`, ...duration });
      Object.assign(this, { held: true, ownHold: fault.id, since: this.now() });

      const end = duration.for ? `for ${span(Math.ceil(fault.left_ms / 1000) * 1000)}` : "until you click Release or close this page";
      return `The timers stand still ${end}, and each message waits for your click.`;
    });
  }

  release() {
    this.run(async () => {
      for (const f of (await this.ask("GET", "v1/faults")).faults) {
        if (f.kind === "hold") {
          await this.ask("DELETE", `v1/faults/${f.id}`);
        }
      }
      Object.assign(this, { held: false, ownHold: 0, pending: [], since: this.now() });
      return "";
    });
  }

  /** @param {{action: string, id?: number, node?: number}} what */
  step(what) {
    this.run(async () => {
      const { step, pending } = await this.ask("POST", "v1/raft/step", { company: this.company, ...what });
      Object.assign(this, { pending, since: this.now() });
      return `${step.message ? `Message ${step.message.id}: ` : ""}n${step.node} ${step.text}.`;
    });
  }

  /**
   * @param {number} node
   * @param {"kill" | "revive"} how
   */
  process(node, how) {
    this.run(async () => {
      await this.ask("POST", `v1/nodes/${node}/${how}`, how === "kill" ? this.breaker.lasts() : undefined);
      return how === "kill" ? `n${node} is dead, and the messages that it had queued are lost.` : `n${node} has restarted, and is held too.`;
    });
  }

  /**
   * Makes a change, and waits for it for as long as the company is held.
   * @param {string} method
   * @param {string} path
   * @param {object | number} body
   */
  async change(method, path, body) {
    const key = crypto.getRandomValues(new Uint32Array(4)).join("-");
    for (;;) {
      const held = this.held;
      try {
        return await this.ask(method, `${path}?timeout=30s`, body, key);
      } catch (error) {
        if (!(error instanceof Refusal) || error.status < 503 || error.status > 504 || !(held || this.held)) {
          throw error;
        }
        await new Promise((resolve) => setTimeout(resolve, 1000));
      }
    }
  }

  /** Returns the handle of the page's allocation in the company. It makes one if there is none. */
  async block() {
    const company = this.company;
    for (let i = 0; i < mostAllocations && !this.blocks.has(company); i++) {
      const { address, handle = address, blocks } = await this.change("POST", "v1/malloc", { size: 8 });
      if (blocks[0].company === company) {
        this.blocks.set(company, handle);
      } else {
        await this.ask("DELETE", `v1/allocations/${handle}`);
      }
    }
    return this.blocks.get(company) ?? Promise.reject(new Error("no new allocation went to this company"));
  }

  /** Writes the next number. It does not wait in the queue of clicks, because those decide it. */
  async write() {
    const value = ++this.written;
    const company = this.company;
    const status = byId("raft-written");
    this.writes++;
    say(status, `An allocation for the write of ${value} is pending.`);
    try {
      const handle = await this.block();
      say(status, `The write of ${value} is pending.`);
      await this.change("PUT", `v1/memory/${handle}`, value);
      say(status, `The write of ${value} has succeeded.`);
    } catch (error) {
      if (error instanceof Refusal && error.status === 404) {
        this.blocks.delete(company); // somebody has freed it, so the next write allocates again
      }
      say(status, `The write of ${value} got no confirmation.`);
      this.tell(/** @type {Error} */ (error).message);
    }
    this.writes--;
    this.changed();
  }
}
