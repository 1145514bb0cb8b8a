// The recorded Raft events of one company, scheduled for display. Nothing here touches the document, a clock or the network.
//
// A real message takes a fraction of a millisecond, so each one is given a visible flight time. Whatever its receiver does next is
// delayed until it has arrived, which keeps causes before their effects. Every event therefore has two times: at_ms, when it
// happened, and a display time, which is never earlier. The display catches up whenever the company is quiet.

import { generation } from "./dom.js";
import { kept } from "./state.js";

/**
 * The types are those of GET /v1/raft/watch. A missing `from` or `to` stands for a client.
 * @typedef {{at_ms: number, node: number, kind: string, way?: string, from?: number, to?: number, term: number, index: number, count: number,
 *   commit: number, replaced?: number, rejected?: boolean, other?: number, id?: number, detail?: string}} RaftEvent
 * @typedef {{index: number, term: number, text?: string}} Entry
 * @typedef {{node: number, role: string, term: number, vote: number | null, commit: number, first: number, last: number, entries: Entry[],
 *   silent_ms: number, state?: string}} Report
 * @typedef {{id: number, from: number, to: number, kind: string, term: number, index: number, count: number, commit: number,
 *   rejected: boolean, text: string}} Pending
 * @typedef {{from_ms: number, at_ms: number, replicas: Report[], held?: boolean, pending?: Pending[]}} Logs
 * @typedef {{at_ms: number, company: number, election_ms: number, events: RaftEvent[], logs?: Logs, omitted?: number}} Frame
 */
/**
 * A replica from the display time `at` on. `timer` is when its election timer last restarted, or 0 if that is unknown, and
 * `run` says when that really happened and, once the timer has restarted again, for how long it ran. `grants` are the nodes that have
 * granted its current request for votes or pre-votes. An entry of term 0 exists, but its term is not known yet.
 * @typedef {{at: number, node: number, role: string, term: number, vote: number | null, commit: number, first: number, last: number,
 *   entries: Entry[], timer: number, run: {began: number, length: number}, grants: number[], unreachable: boolean}} Replica
 */
/**
 * A message. Its fate is "unknown" until its receiver has recorded it, or a fault has dropped it. `start` and `end` are display
 * times, and `over` is when it really ended.
 * @typedef {{event: RaftEvent, start: number, end: number, over: number, fate: "unknown" | "arrived" | "dropped"}} Flight
 * @typedef {{at: number, happened: number, id: number, text: string}} Note
 */

/** Flight times in milliseconds. They shrink once the display is `lag` behind, and are zero when it is twice as far behind. */
export const flying = { heartbeat: 280, other: 450, lag: 2500 };

/** Events that are closer together than this, in milliseconds, are ordered only by cause and effect. */
const burstGap = 100;
/** How long a message may be under way and still be matched with its arrival, in milliseconds. */
const longestFlight = 10_000;
/** Limits the events that are retained, in addition to the ten minutes of the timeline. */
export const mostEvents = 100_000;
/** The entries that are retained of each log. */
const logTail = 64;
/** A stream sends at least one frame per second, so nothing was recorded during a longer silence than this. */
const longestSilence = 3000;

/** @param {RaftEvent} e */
export function isHeartbeat(e) {
  return e.kind === "heartbeat" || e.kind === "heartbeat_ack";
}

/**
 * The number of leading elements for which the condition holds.
 * @template T
 * @param {T[]} all
 * @param {(x: T) => boolean} holds
 */
function leading(all, holds) {
  let low = 0;
  let high = all.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    [low, high] = holds(all[middle]) ? [middle + 1, high] : [low, middle];
  }
  return low;
}

export class Replay {
  /** @type {Frame[]} */
  frames = [];
  /** @type {Map<number, Replica[]>} each node's states, by display time */
  states = new Map();
  /** @type {Flight[]} by the time at which they were really sent */
  flights = [];
  /** @type {Note[]} by display time */
  notes = [];
  /** @type {Map<string, string>} the descriptions of entries, by index and term */
  texts = new Map();
  /** @type {Map<number, {display: number, changed: number, reported: number}>} the times of each node's last event, change and report */
  clocks = new Map();
  /** @type {Map<string, Flight[]>} the messages whose fate is unknown */
  pending = new Map();
  /** The latest burst of events other than heartbeats: when it really ended, and its first and last display time. */
  burst = { happened: 0, from: 0, to: 0 };
  size = 0;
  noted = 0;
  /** Whether the last report was of a held company. */
  held = false;

  /** @param {(from: number, to: number) => number} delay the configured or injected delay of a link, in milliseconds */
  constructor(delay = () => 0) {
    this.delay = delay;
  }

  /** @param {Frame} frame */
  add(frame) {
    const logs = frame.logs;
    this.held = logs ? Boolean(logs.held) : this.held;
    // The clients of a held company retry all the time, which would bury the user's steps.
    const events = frame.events.filter((e) => !this.held || (e.kind !== "request" && e.kind !== "reply"));
    const before = logs ? leading(events, (e) => e.at_ms <= logs.at_ms) : 0;
    events.slice(0, before).forEach((e) => this.event(e));
    if (logs) {
      this.report(logs, frame.election_ms, Boolean(frame.omitted));
    }
    events.slice(before).forEach((e) => this.event(e));
    this.frames.push(frame);
    this.size += frame.events.length;
    this.forget(frame.at_ms);
  }

  /** @param {number} node */
  clock(node) {
    const known = this.clocks.get(node) ?? { display: 0, changed: 0, reported: 0 };
    this.clocks.set(node, known);
    return known;
  }

  /**
   * @param {number} node
   * @returns {Replica}
   */
  latest(node) {
    return this.states.get(node)?.at(-1) ?? { at: 0, node, role: "unknown", term: 0, vote: null, commit: 0, first: 0, last: 0, entries: [], timer: 0, run: { began: 0, length: Infinity }, grants: [], unreachable: false };
  }

  /**
   * @param {number} node
   * @param {number} at
   * @param {Partial<Replica>} change
   */
  change(node, at, change) {
    const next = { ...this.latest(node), ...change, at };
    const all = this.states.get(node) ?? [];
    all.push(next);
    this.states.set(node, all);
  }

  /** @param {RaftEvent} e */
  event(e) {
    const time = this.clock(e.node);
    // A burst waits for the one before it. Otherwise a cut-off leader could seem to step down before its successor is elected.
    if (!isHeartbeat(e) && e.at_ms - this.burst.happened > burstGap) {
      this.burst.from = this.burst.to;
    }
    let at = Math.max(e.at_ms, time.display, isHeartbeat(e) ? 0 : this.burst.from);
    if (e.way) {
      at = this.message(e, at);
    }
    if (e.kind === "heartbeat_ack") {
      return; // nothing depends on it, and waiting for it would keep the display from catching up
    }
    time.display = at;
    if (e.kind !== "heartbeat") {
      time.changed = this.burst.happened = e.at_ms;
      this.burst.to = Math.max(this.burst.to, at);
    }
    const was = this.latest(e.node);
    // A timer that restarted at the display time would seem to expire too early.
    const change = effect(was, e, Math.max(e.at_ms, at - flying.heartbeat));
    if (e.kind === "sync") {
      change.entries = this.stored(was, e);
    }
    if (change.timer) {
      was.run.length = e.at_ms - was.run.began;
      change.run = { began: e.at_ms, length: Infinity };
    }
    if (Object.keys(change).length > 0) {
      this.change(e.node, at, change);
    }
    const text = narration(was, e);
    if (text) {
      this.notes.splice(leading(this.notes, (n) => n.at <= at), 0, { at, happened: e.at_ms, id: ++this.noted, text });
    }
  }

  /**
   * Starts or ends the flight of a message, and returns the display time of the event.
   * @param {RaftEvent} e
   * @param {number} at the earliest display time
   */
  message(e, at) {
    const key = [e.kind, e.from, e.to, e.term, e.index, e.count, e.commit, e.rejected, e.id].join();
    const delay = e.from === undefined || e.to === undefined ? 0 : this.delay(e.from, e.to);
    const waiting = this.pending.get(key) ?? [];
    // Heartbeats and retransmissions look alike, so take the one that was sent closest to the expected time.
    const miss = (/** @type {Flight} */ f) => Math.abs(e.at_ms - f.event.at_ms - (e.way === "received" ? delay : 0));
    const sent = e.way === "sent" || e.way === "withheld" ? undefined : waiting.toSorted((a, b) => miss(a) - miss(b))[0];
    const start = sent?.start ?? at;
    const flight = sent ?? { event: e, start, end: 0, over: 0, fate: "unknown" };
    const haste = Math.min(1, Math.max(0, 2 - (start - flight.event.at_ms) / flying.lag));
    const end = start + haste * (isHeartbeat(e) ? flying.heartbeat : flying.other);
    if (sent) {
      waiting.splice(waiting.indexOf(sent), 1);
    } else {
      this.flights.splice(leading(this.flights, (f) => f.event.at_ms <= e.at_ms), 0, flight);
    }
    flight.over = e.at_ms + (e.way === "sent" ? delay : 0);
    if (e.way === "received") {
      flight.fate = "arrived";
      flight.end = Math.max(end, e.kind === "heartbeat_ack" ? e.at_ms : at);
      return flight.end;
    }
    flight.end = Math.max(end, start + delay);
    if (e.way !== "sent") {
      flight.fate = "dropped";
    } else if (e.to !== undefined) {
      this.pending.set(key, [...waiting, flight]);
    }
    return at;
  }

  /**
   * A replica's entries after it has stored some. The event has only the term of the last one. By Raft's Log Matching Property, any
   * other log with that entry has the terms of the rest.
   * @param {Replica} replica
   * @param {RaftEvent} e
   */
  stored(replica, e) {
    const source = [...this.states.keys()].map((n) => this.latest(n).entries).find((log) => log.some((x) => x.index === e.index && x.term === e.term));
    const entries = replica.entries.filter((x) => x.index <= e.index - e.count);
    const sameTerm = entries.at(-1)?.term === e.term;
    for (let index = e.index - Math.min(e.count, logTail) + 1; index <= e.index; index++) {
      entries.push({ index, term: index === e.index || sameTerm ? e.term : (source?.find((x) => x.index === index)?.term ?? 0) });
    }
    return entries.slice(-logTail);
  }

  /**
   * Adopts the replicas' own reports. They supply the initial state, and whatever the events leave out.
   * @param {Logs} logs
   * @param {number} election the minimum election timeout
   * @param {boolean} incomplete whether events have been omitted
   */
  report(logs, election, incomplete) {
    for (const node of this.states.keys()) {
      if (this.latest(node).role !== "gone" && !logs.replicas.some((r) => r.node === node)) {
        this.change(node, Math.max(logs.at_ms, this.latest(node).at), { role: "gone" });
      }
    }
    for (const r of logs.replicas) {
      r.entries.forEach((x) => this.texts.set(`${x.index} ${x.term}`, x.text ?? ""));
      const was = this.latest(r.node);
      const time = this.clock(r.node);
      const unreachable = Boolean(r.state) && r.state !== "cut off";
      const at = (time.display = Math.max(logs.at_ms, time.display));
      // If the replica changed while it was being asked, the report may be older than the events, and would undo them.
      const overtaken = time.changed >= logs.from_ms && !incomplete && logs.at_ms - time.reported < longestSilence;
      if (time.reported > 0 && (unreachable || overtaken)) {
        this.change(r.node, at, { unreachable });
        continue;
      }
      time.reported = logs.at_ms;
      const older = was.entries.filter((x) => x.term > 0 && x.index <= was.commit && x.index >= r.first && !r.entries.some((y) => y.index === x.index));
      const entries = [...older, ...r.entries].sort((a, b) => a.index - b.index).slice(-logTail);
      const timer = was.timer || (r.role === "follower" && !unreachable && r.silent_ms < election ? logs.at_ms - r.silent_ms : 0);
      this.change(r.node, at, { role: r.role, term: r.term, vote: r.vote, commit: r.commit, first: r.first, last: r.last, entries, timer, unreachable,
        grants: r.role === was.role && r.term === was.term ? was.grants : r.role.endsWith("candidate") ? [r.node] : [],
        run: was.timer ? was.run : { began: timer, length: Infinity } });
    }
  }

  /** @param {number} now */
  forget(now) {
    for (const [key, waiting] of this.pending) {
      waiting.splice(0, leading(waiting, (f) => f.event.at_ms < now - longestFlight));
      if (waiting.length === 0) {
        this.pending.delete(key);
      }
    }
    while (this.frames.length > 1 && (this.size > mostEvents || this.frames[0].at_ms < now - kept.ms)) {
      this.size -= this.frames.shift()?.events.length ?? 0;
    }
    const oldest = this.frames[0].at_ms - longestFlight;
    this.flights.splice(0, leading(this.flights, (f) => f.event.at_ms < oldest));
    this.notes.splice(0, leading(this.notes, (n) => n.at < oldest));
    this.states.forEach((all) => all.splice(0, leading(all, (r) => r.at < oldest) - 1));
    for (const key of this.texts.keys()) {
      if (this.texts.size <= mostEvents) {
        break;
      }
      this.texts.delete(key);
    }
  }

  /**
   * What to show at a display time, or null if nothing was recorded then. `happened` is the real time up to which everything has been
   * shown. Faults must be drawn as of that time, or messages would cross links that were cut only later.
   * @param {number} at
   */
  scene(at) {
    const next = leading(this.frames, (f) => f.at_ms <= at);
    const frame = this.frames[next - 1];
    if (!frame || at - frame.at_ms > longestSilence) {
      return null;
    }
    const replicas = [...this.states.values()].flatMap((all) => all[leading(all, (r) => r.at <= at) - 1] ?? []).filter((r) => r.role !== "gone");
    const recent = this.flights.slice(leading(this.flights, (f) => f.event.at_ms < at - longestFlight - 2 * flying.lag), leading(this.flights, (f) => f.event.at_ms <= at));
    const told = leading(this.notes, (n) => n.at <= at);
    const known = next < this.frames.length ? at : frame.at_ms; // the next frame may be late, and bring earlier messages
    return {
      happened: recent.reduce((earliest, f) => (f.end > at ? Math.min(earliest, f.over) : earliest), known),
      election: frame.election_ms,
      held: Boolean(this.frames.findLast((f, i) => i < next && f.logs)?.logs?.held),
      omitted: this.frames.slice(Math.max(0, next - 20), next).some((f) => f.omitted && at - f.at_ms < longestSilence),
      replicas: replicas.sort((a, b) => a.node - b.node),
      flights: recent.filter((f) => f.start <= at && at < f.end),
      notes: this.notes.slice(Math.max(0, told - 50), told),
    };
  }

  /**
   * The next or the previous display time at which there is a note, or a message other than a heartbeat is halfway.
   * @param {number} at
   * @param {1 | -1} direction
   * @returns {number | undefined}
   */
  step(at, direction) {
    const close = 20; // what happens within so many milliseconds is one step
    const stops = [...this.notes.map((n) => n.at), ...this.flights.filter((f) => !isHeartbeat(f.event)).map((f) => (f.start + f.end) / 2)].sort((a, b) => a - b);
    const ends = stops.filter((t, i) => !(stops[i + 1] - t < close));
    return direction > 0 ? ends.find((t) => t > at) : ends.findLast((t) => t < at);
  }
}

/**
 * For how long a replica's election timer has run at a display time. It stops at what it really reached, however late the display is.
 * @param {Replica} r
 * @param {number} at
 */
export function waited(r, at) {
  return Math.min(at - r.timer, r.run.length);
}

/**
 * Whether an event is the first sign of a replica's candidacy. During a hold, it may send its requests much later, or never.
 * @param {Replica} r
 * @param {RaftEvent} e
 */
function beginsCandidacy(r, e) {
  return e.term > r.term && (e.kind === "sync_vote" ? e.other === e.node : e.kind === "vote" && e.way === "sent");
}

/**
 * What an event says about the replica that recorded it, except for its entries.
 * @param {Replica} r
 * @param {RaftEvent} e
 * @param {number} timer the time from which a restarted election timer runs
 * @returns {Partial<Replica>}
 */
function effect(r, e, timer) {
  const follower = r.role === "learner" ? r.role : "follower";
  const term = e.term > r.term ? { term: e.term, vote: null } : {};
  if (beginsCandidacy(r, e)) {
    return { role: "candidate", term: e.term, vote: e.node, grants: [e.node], timer };
  }
  switch (e.way ? `${e.way} ${e.kind}` : e.kind) {
    case "received heartbeat":
    case "received append":
    case "received confirm":
      return e.term >= r.term ? { timer, unreachable: false } : {};
    case "received prevote_reply":
    case "received vote_reply": {
      const current = e.kind === "vote_reply" ? r.role === "candidate" && e.term === r.term : r.role === "pre-candidate";
      return current && !e.rejected && e.from !== undefined ? { grants: [...new Set([...r.grants, e.from])] } : {};
    }
    case "timeout":
      return { role: "pre-candidate", grants: [e.node], timer };
    case "sync_vote":
      return e.other === e.node ? {} : { role: follower, term: e.term, vote: e.other ?? null, ...(e.other !== undefined && { timer }) };
    case "leader":
      return { ...term, role: e.other === e.node ? "leader" : follower, timer };
    case "step_down":
    case "start":
      return { role: follower, timer, unreachable: false };
    case "sync":
      return { last: e.index };
    case "commit":
      return { commit: e.index };
    case "restore":
      return e.index > r.last ? { first: e.index + 1, last: e.index, commit: e.index, entries: [] } : {};
    default:
      return {};
  }
}

/**
 * "entry 9" or "entries 7 to 9".
 * @param {number} first
 * @param {number} last
 */
function entryRange(first, last) {
  return first >= last ? `entry ${generation(last, "index")}` : `entries ${generation(first, "index")} to ${generation(last, "index")}`;
}

/**
 * An event as a sentence, or "" if it is routine.
 * @param {Replica} r the replica before the event
 * @param {RaftEvent} e
 */
function narration(r, e) {
  const name = (/** @type {number | undefined} */ node) => (node === undefined ? "a client" : `n${node}`);
  const [who, to, term, entries] = [name(e.node), name(e.to), `term ${generation(e.term, "term")}`, entryRange(e.index - e.count + 1, e.index)];
  switch (e.way ? `${e.way} ${e.kind}` : e.kind) {
    case "timeout":
      return `${who} times out, and asks for pre-votes`;
    case "sent prevote_reply":
      return e.rejected ? `${who} refuses ${to} its pre-vote` : "";
    case "sync_vote":
    case "sent vote":
      return beginsCandidacy(r, e) ? `${who} becomes a candidate in ${term}, and asks for votes` : "";
    case "sent vote_reply":
      return e.rejected ? `${who} refuses ${to} its vote${e.other === undefined ? "" : `: it has voted for n${e.other}`}` : `${who} votes for ${to} in ${term}`;
    case "withheld vote_reply":
      return `${who} withholds its vote from ${to}: the old leader may still have a lease`;
    case "sent transfer":
      return `${who} hands its leadership over to ${to}`;
    case "leader":
      return e.other === e.node ? `${who} becomes the leader of ${term}` : "";
    case "step_down":
      return `${who} steps down as the leader of ${term}`;
    case "received request":
      return `${name(e.from)} sends ${e.detail} to ${who}`;
    case "sent reply":
      return e.rejected ? `${who} replies "${e.detail}" to ${to}` : `${who} replies to ${to}`;
    case "read":
      return e.detail === "lease" ? `${who} reads under its leader lease, without asking the others` : `${who} reads after a majority has confirmed it`;
    case "sync":
      return e.replaced ? `${who} discards ${entryRange(e.index - e.count + 1, e.replaced)}, and stores the leader's ${entries}` : `${who} stores ${entries}`;
    case "sent ack":
      return e.rejected ? `${who} rejects an append: its log does not match at ${entryRange(e.index, e.index)}` : "";
    case "commit":
      return r.role === "leader" ? `${who} commits ${entries}` : "";
    case "received snapshot":
      return `${who} receives a snapshot up to ${entryRange(e.index, e.index)}`;
    case "start":
      return `${who} restarts`;
    default:
      return "";
  }
}

/**
 * The label of a message; "" for a heartbeat and its reply.
 * @param {RaftEvent | Pending & {detail?: string}} e
 */
export function caption(e) {
  const index = generation(e.index, "index");
  const answer = e.rejected ? "no" : "yes";
  return {
    append: e.count === 0 ? `commit ${generation(e.commit, "index")}` : `append ${e.count > 1 ? `${generation(e.index - e.count + 1, "index")}–` : ""}${index}`,
    ack: e.rejected ? `reject ${index}` : `ack ${index}`,
    prevote: "pre-vote?",
    vote: "vote?",
    prevote_reply: answer,
    vote_reply: answer,
    confirm: "still leader?",
    confirm_ack: "yes",
    transfer: "take over",
    newer_term: `term ${generation(e.term, "term")}`,
    snapshot: `snapshot ${index}`,
    request: e.detail,
    reply: e.detail,
  }[e.kind] ?? "";
}
