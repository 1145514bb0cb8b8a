// What the page knows: the cluster's picture, and how it was in the last ten minutes. Nothing here touches the document,
// a clock or the network. The types are those of package picture, whose comments say what the fields mean.

/** @typedef {"healthy" | "degraded" | "unavailable"} Health */
/** @typedef {{node: number, mark: string}} Owner */
/** @typedef {{term: number, asks: number, yes: number[], no: number[], needs: number, pre_vote?: boolean}} Votes */
/** @typedef {{length: number, kind: string, free?: number, run?: boolean, tiny?: boolean}} Segment */
/** @typedef {{start: string, length: number, segments: Segment[]}} Bar */
/** @typedef {{cell: number, used: string, free: number, at_ms: number, holes: number, bar?: Bar}} Space */
/** @typedef {{a: number, b: number, cut?: boolean, slow_us?: number, loss?: number}} Link */
/** @typedef {{id: number, kind: string, fault: string, left_ms?: number}} Fault */
/** @typedef {{id: number, at_ms: number, kind: string, text: string}} Event */
/**
 * @typedef {object} Node
 * @property {number} id
 * @property {string} state
 * @property {number} [since_ms]
 * @property {string} [detector]
 * @property {boolean} [catching_up]
 * @property {string} [host]
 * @property {string} [zone]
 * @property {string} [address]
 * @property {string} [http]
 * @property {boolean} [master]
 * @property {number[]} leads
 * @property {number[]} owns
 * @property {number} [memory]
 * @property {number} [memory_limit]
 * @property {number} [disk_free]
 * @property {number} ops
 * @property {number} p99_us
 * @property {string} [kill_costs]
 */
/**
 * @typedef {object} Company
 * @property {number} id
 * @property {string} [base]
 * @property {Health} state
 * @property {string} [why]
 * @property {Owner[]} owners
 * @property {number} [leader]
 * @property {number} term
 * @property {number} applied
 * @property {number} used
 * @property {number} capacity
 * @property {number} allocations
 * @property {number} ops
 * @property {Votes} [votes]
 * @property {number} [lost_ms]
 * @property {Space} [space]
 * @property {boolean} [unknown]
 */
/**
 * @typedef {object} State
 * @property {number} at_ms
 * @property {string} cluster
 * @property {string} [partial]
 * @property {boolean} [own] set by the page: this is the view of the node that serves it
 * @property {boolean} [learn]
 * @property {string} verdict
 * @property {Health} state
 * @property {number[][]} revive
 * @property {string[]} warnings
 * @property {boolean} control
 * @property {number} ops
 * @property {number} p99_us
 * @property {Node[]} nodes
 * @property {Company[]} companies
 * @property {boolean} mesh
 * @property {Link[]} links
 * @property {Fault[]} faults
 * @property {Event[]} events
 */
/** @typedef {{[name: string]: any}} Tree */
/** @typedef {{at: number, state: State, change: Tree | null}} Moment */

/** The lists whose elements change one by one: in a change they are objects, by id. */
const keyedLists = ["nodes", "companies", "events"];

/**
 * The state after a change. What did not change is the same object as before, so that whatever draws it can tell.
 * @param {State} state
 * @param {Tree} change
 * @returns {State}
 */
export function apply(state, change) {
  return /** @type {State} */ (merge(state, change, keyedLists));
}

/**
 * @param {Tree} was
 * @param {Tree} change
 * @param {string[]} lists
 * @returns {Tree}
 */
function merge(was, change, lists) {
  /** @type {Tree} */
  const now = { ...was };
  for (const [name, value] of Object.entries(change)) {
    const old = was[name];
    if (value === null) {
      delete now[name];
    } else if (!isObject(value)) {
      now[name] = value;
    } else if (Array.isArray(old) && lists.includes(name)) {
      const all = merge(Object.fromEntries(old.map((x) => [x.id, x])), value, []);
      now[name] = Object.values(all).sort((a, b) => a.id - b.id);
    } else {
      now[name] = isObject(old) ? merge(old, value, []) : value;
    }
  }
  return now;
}

/** @param {any} value */
function isObject(value) {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** How far the past can be wound back, in milliseconds, and in how many moments at most. */
export const kept = { ms: 600_000, moments: 6000 };

/** The last ten minutes, the oldest moment first. Their states share what did not change between them. */
export class History {
  /** @type {Moment[]} */
  moments = [];

  /**
   * @param {State} state
   * @param {Tree | null} change what made it of the one before; null for a state that came whole
   */
  add(state, change) {
    const last = this.moments.at(-1);
    if (last && last.state.cluster !== state.cluster) {
      this.moments = [];
    }
    // A clock that is set back must not put moments out of order.
    this.moments.push({ at: Math.max(state.at_ms, last?.at ?? 0), state, change });
    const oldest = state.at_ms - kept.ms;
    let drop = Math.max(0, this.moments.length - kept.moments);
    while (drop < this.moments.length - 1 && this.moments[drop].at < oldest) {
      drop++;
    }
    if (drop > 0) {
      this.moments.splice(0, drop);
    }
  }

  /**
   * The last moment that is not after the time, or the first one.
   * @param {number} at
   */
  index(at) {
    let low = 0;
    let high = this.moments.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.moments[middle].at <= at) {
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    return Math.max(0, low - 1);
  }

  /** What a file has to keep: the first state whole, and then changes. */
  pack() {
    return this.moments.map((m, i) => (i === 0 || m.change === null ? { state: m.state } : { change: m.change }));
  }

  /**
   * @param {{state?: State, change?: Tree}[]} packed
   * @returns {History}
   */
  static unpack(packed) {
    const history = new History();
    /** @type {State | undefined} */
    let state;
    for (const { state: whole, change } of packed) {
      state = whole ?? apply(/** @type {State} */ (state), change ?? {});
      history.add(state, whole ? null : (change ?? {}));
    }
    return history;
  }
}

/**
 * Operations each second and the worst state, in so many equal parts of a span of time. A part without a moment has the state
 * before it; one that lies before all moments, or in a time when the page did not look, has none.
 * @param {Moment[]} moments
 * @param {number} from
 * @param {number} to
 * @param {number} parts
 * @returns {{ops: number, state: Health | null}[]}
 */
export function summary(moments, from, to, parts) {
  const rank = { healthy: 0, degraded: 1, unavailable: 2 };
  const longest = 15_000; // without a word for longer, nobody looked
  const all = Array.from({ length: parts }, () => ({ ops: 0, state: /** @type {Health | null} */ (null) }));
  moments.forEach((m, i) => {
    const until = Math.min(moments[i + 1]?.at ?? to, m.at + longest);
    const first = Math.max(0, Math.floor(((m.at - from) / (to - from)) * parts));
    const last = Math.min(parts - 1, Math.floor(((until - from) / (to - from)) * parts));
    for (let k = first; k <= last; k++) {
      const part = all[k];
      part.ops = k === first ? Math.max(part.ops, m.state.ops) : m.state.ops;
      // The moment after this one speaks for the part in which it begins, too: the worst of them is shown.
      if (part.state === null || rank[m.state.state] > rank[part.state] || k > first) {
        part.state = m.state.state;
      }
    }
  });
  return all;
}
