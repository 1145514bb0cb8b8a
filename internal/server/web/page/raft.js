// The Raft panel: messages that travel between the replicas of one company, their election timers, and their logs. Next: replay.js,
// which decides what to show when.

import { attribute, byId, clock, companyName, generation, icons, make, Rows, say, span, svg } from "./dom.js";
import { caption, isHeartbeat, Replay, waited } from "./replay.js";
import { Stepper } from "./stepper.js";
import { Refusal, watch } from "./stream.js";

/** @typedef {import("./replay.js").Flight} Flight */
/** @typedef {import("./replay.js").Frame} Frame */
/** @typedef {import("./replay.js").Note} Note */
/** @typedef {import("./replay.js").Replica} Replica */
/** @typedef {import("./state.js").State} State */
/** @typedef {{x: number, y: number}} Point */

/** The diagram, in its own units. */
const stage = { width: 640, height: 380, radius: 148, stretch: 1.2, disc: 27, ring: 33, client: { x: 36, y: 24 } };
/** How far the live view stays behind the newest frame, in milliseconds, so that late frames do not make it stutter. */
const playbackDelay = 200;
/** How long the serving node keeps a frame, to sort its events. */
const frameDelay = 300;
const mostFlights = 80;
/** The pending messages that are drawn on one link. The list has all of them. */
const mostWaiting = 3;
/** A shorter election timeout, in milliseconds, would seem to expire while the slowed messages travel, so it gets no ring. */
const shortestTimer = 1500;
/** The number of colors for terms in page.css. */
const termColors = 6;

/**
 * Where a replica is drawn: on an ellipse, the first one at the top.
 * @param {number} i
 * @param {number} n
 * @returns {Point}
 */
export function seat(i, n) {
  const angle = (2 * Math.PI * i) / n;
  const bottom = -Math.cos((2 * Math.PI * Math.floor(n / 2)) / n); // with an odd number, no replica is at the very bottom
  return { x: stage.width / 2 + Math.sin(angle) * stage.radius * stage.stretch, y: stage.height / 2 + (-Math.cos(angle) + (1 - bottom) / 2) * stage.radius };
}

/**
 * The part of the way that a message covers. One that is not known to have arrived never reaches its receiver.
 * @param {Flight} flight
 */
export function reach(flight) {
  return flight.fate === "dropped" ? 0.5 : flight.fate === "arrived" || flight.event.to === undefined ? 1 : 0.8;
}

/**
 * What the table of logs shows for one index of a replica.
 * @param {Replica} r
 * @param {number} index
 * @returns {{kind: string, term: number, text: string}}
 */
export function logCell(r, index) {
  const term = r.entries.find((x) => x.index === index)?.term ?? 0;
  if (term > 0) {
    return { kind: index <= r.commit ? "committed" : "uncommitted", term, text: generation(term, "term") + (index <= r.commit ? "" : "?") };
  }
  if (r.role === "unknown" || index > r.last) {
    return { kind: "", term, text: "" };
  }
  return index < r.first ? { kind: "compacted", term, text: "s" } : { kind: "unreported", term, text: "·" };
}

/**
 * Says how far the panel is behind the rest of the page. A heartbeat and its reply take less than a second, and do not count.
 * @param {number} ms
 */
export function lagText(ms) {
  return ms < 1000 ? "" : `slow motion: ${Math.round(ms / 1000)} s behind the rest of the page`;
}

export class RaftPanel {
  /** @type {number | null} the company that is shown; null while the panel is closed */
  company = null;
  replay = new Replay();
  /** @type {AbortController | null} */
  stream = null;
  /** What the stream was opened with. */
  source = "";
  problem = "";
  /** The serving node's clock minus this page's. */
  offset = 0;
  /** Whether the rewound timeline advances. */
  playing = false;
  /** The display time of the last drawing, and when it was made. */
  at = 0;
  painted = 0;
  scheduled = false;
  selected = -1;
  /** @type {Replica[]} */
  replicas = [];
  logsKey = "";
  still = matchMedia("(prefers-reduced-motion: reduce)");

  /**
   * @param {import("./timeline.js").Timeline} timeline
   * @param {(node: number) => void} select
   * @param {() => void} changed called when another company is chosen
   * @param {import("./stepper.js").Request} ask
   * @param {import("./breaker.js").Breaker} breaker
   */
  constructor(timeline, select, changed, ask, breaker) {
    this.timeline = timeline;
    this.breaker = breaker;
    this.stepper = new Stepper(ask, breaker, () => performance.now() + this.offset + frameDelay, () => this.schedule());
    this.waiting = svg("g", { class: "waiting", click: (event) => this.stepper.step({ action: "deliver", id: Number(event.target.closest("[data-id]").dataset.id) }) });
    this.choice = /** @type {HTMLSelectElement} */ (byId("raft-company"));
    this.speed = /** @type {HTMLSelectElement} */ (byId("raft-speed"));
    this.wires = svg("path", { class: "mesh" });
    this.cuts = svg("path", { class: "severed" });
    const [discs, messages] = [svg("g"), svg("g", { class: "messages" })];
    const client = svg("g", { class: "client", transform: `translate(${stage.client.x} ${stage.client.y})` }, svg("rect", { x: -30, y: -14, width: 60, height: 28, rx: 6 }), svg("text", {}, "client"));
    byId("raft-stage").append(svg("svg", { viewBox: `0 0 ${stage.width} ${stage.height}`, role: "img", "aria-label": "Messages between the replicas; the list and the table below have the same information" },
      this.wires, this.cuts, client, discs, messages, this.waiting));
    this.logHead = make("thead");
    this.logRows = make("tbody");
    byId("raft-logs").append(make("table", { class: "logs" }, this.logHead, this.logRows));
    this.discs = discs;
    this.messages = messages;
    discs.addEventListener("click", (event) => {
      const node = /** @type {Element} */ (event.target).closest("[data-replica]");
      select(Number(node?.getAttribute("data-replica") ?? -1));
    });
    /** @type {Rows<Note, HTMLLIElement>} */
    this.notes = new Rows(byId("raft-notes"), (n) => make("li", {}, make("button", { type: "button", title: "Show this moment", click: () => this.hold(n.at) }, clock(n.happened, true)), " ", make("span", {}, n.text)), () => {});
    this.choice.addEventListener("change", () => {
      this.open(Number(this.choice.value));
      changed();
    });
    byId("raft-play").addEventListener("click", () => {
      if (this.steps()) {
        this.stepper.release();
      } else if (this.wouldHold()) {
        this.stepper.hold();
      } else if (this.timeline.at === null || this.playing) {
        this.hold(this.at);
      } else {
        this.playing = true;
        this.painted = performance.now();
        this.schedule();
      }
    });
    byId("raft-back").addEventListener("click", () => this.hold(this.replay.step(this.at, -1) ?? this.at));
    byId("raft-next").addEventListener("click", () => (this.steps() ? this.stepper.step({ action: "deliver" }) : this.hold(Math.min(this.head(), this.replay.step(this.at, 1) ?? this.at))));
  }

  /** Whether the fault switch turns Freeze into Hold. In an ordinary cluster, the button only ever stops the replay. */
  canHold() {
    const state = this.timeline.history.moments.at(-1)?.state;
    return Boolean(this.stream && state?.control && state.learn);
  }

  /** Whether a click on the play button now holds the real company. */
  wouldHold() {
    return this.timeline.at === null && this.canHold() && this.breaker.on;
  }

  /** Names the play button after its effect. Pause and Resume are taken: those buttons stop and continue a node's process. */
  playLabel() {
    if (this.steps()) {
      return "Release";
    }
    if (this.wouldHold()) {
      return "Hold";
    }
    const frozen = this.timeline.at !== null && !this.playing;
    return frozen ? "Play" : "Freeze";
  }

  /** Says what the play button has done, or will do, in a cluster where that depends on the fault switch. */
  holdHint() {
    if (!this.canHold() || this.stepper.held) {
      return "";
    }
    if (this.timeline.at === null) {
      return this.breaker.on ? "Hold stops the real company, so that you can step through it." : "";
    }
    if (this.breaker.on) {
      return "This is a replay. To hold the company, go back to live, and click Hold.";
    }
    return this.playing ? "" : "Only the replay is frozen. To hold the company, turn on the fault switch, and go back to live.";
  }

  /** Whether the panel shows a held company as it is now, so that its controls act on the cluster and not on the replay. */
  steps() {
    return this.stepper.held && this.timeline.at === null;
  }

  /** @param {number | null} company null closes the panel */
  open(company) {
    this.company = company;
    this.reset();
    byId("raft").hidden = company === null;
    attribute(byId("show-raft"), "aria-pressed", company === null ? "false" : "true");
  }

  reset() {
    this.stop();
    this.playing = false;
    this.stepper.reset(this.company ?? 0);
    this.replay = new Replay((a, b) => (this.timeline.history.moments.at(-1)?.state.links.find((l) => l.a === Math.min(a, b) && l.b === Math.max(a, b))?.slow_us ?? 0) / 1000);
  }

  /** @param {Frame[]} frames of a saved recording */
  load(frames) {
    this.open(frames[0]?.company ?? null);
    frames.forEach((f) => this.replay.add(f));
    this.choice.disabled = frames.length > 0;
  }

  /** @param {number} at */
  hold(at) {
    this.playing = false;
    this.timeline.hold(at);
  }

  /**
   * Follows the open company until stop is called. It does nothing if it already does.
   * @param {string} token
   * @param {string} view
   */
  async follow(token, view) {
    const source = `${token} ${view}`;
    if (this.company === null || (this.stream && this.source === source)) {
      return;
    }
    this.stop();
    this.source = source;
    const { signal } = (this.stream = new AbortController());
    while (!signal.aborted) {
      let first = true;
      await watch(token, `v1/raft/watch?company=${this.company}&view=${view}`, signal, (m) => {
        const frame = JSON.parse(m.data);
        this.replay.add(frame);
        if (frame.logs) {
          this.stepper.report(frame.logs);
        }
        // The frame that was quickest gives the best estimate. The estimate decays, because the two clocks drift.
        this.offset = Math.max(frame.at_ms - performance.now(), first ? -Infinity : this.offset - 1);
        first = false;
        this.problem = "";
      }, () => 6000).catch((error) => {
        this.problem = error instanceof Refusal && !signal.aborted ? error.message : "";
        // Asking again would only repeat a refusal, unless the node was busy.
        return new Promise((resolve) => (error instanceof Refusal && error.status < 500 ? signal.addEventListener("abort", resolve) : setTimeout(resolve, 1000)));
      });
    }
  }

  stop() {
    this.stream?.abort();
    this.stream = null;
    this.problem = "";
  }

  /** The latest display time that can be shown. It stops advancing when the frames stop. */
  head() {
    const last = this.replay.frames.at(-1)?.at_ms ?? 0;
    return this.stream ? Math.min(performance.now() + this.offset - playbackDelay, last + 1500) : last;
  }

  /** @param {number} selected */
  show(selected) {
    this.selected = selected;
    this.schedule();
  }

  schedule() {
    if (!this.scheduled && this.company !== null) {
      this.scheduled = true;
      const moving = () => requestAnimationFrame(() => this.tick());
      setTimeout(moving, this.still.matches ? 150 : 0);
    }
  }

  tick() {
    this.scheduled = false;
    const now = performance.now();
    if (this.playing && this.timeline.at !== null) {
      const next = this.timeline.at + Math.min(500, now - this.painted) * Number(this.speed.value);
      this.timeline.hold(next < this.head() ? next : null);
    }
    this.playing &&= this.timeline.at !== null;
    this.painted = now;
    this.at = this.timeline.at ?? this.head();
    if (this.company !== null && this.timeline.history.moments.length > 0) {
      this.paint();
    }
    if (this.playing || (this.stream && this.timeline.at === null)) {
      this.schedule();
    }
  }

  paint() {
    const scene = this.replay.scene(this.at);
    const happened = scene?.happened ?? this.at;
    const { state } = this.timeline.history.moments[this.timeline.history.index(happened)];
    const lag = lagText(this.at - happened);
    say(byId("raft-lag"), lag);
    attribute(byId("raft-lag"), "hidden", lag === "");
    if (this.choice.length !== state.companies.length) {
      this.choice.replaceChildren(...state.companies.map((c) => make("option", { value: c.id }, companyName(c.id))));
    }
    if (this.choice.value !== String(this.company)) {
      this.choice.value = String(this.company);
    }
    const rewound = this.timeline.at !== null;
    say(byId("raft-play"), this.playLabel());
    attribute(byId("raft-next"), "disabled", !rewound && this.stepper.pending.length === 0);
    this.stepper.show(!rewound);
    attribute(this.speed, "disabled", !rewound);
    const replicas = scene?.replicas ?? [];
    say(byId("raft-status"), this.problem || (!scene ? (rewound ? "Raft was not being recorded at this time." : "Waiting for the replicas …") : scene.omitted ? "The company is too busy to show every message." : this.holdHint()));
    say(byId("raft-timeout"), !scene ? "" : scene.held ? `The company is held.${rewound ? "" : " Click a message to deliver it."}` : scene.election < shortestTimer ? `The election timeout of ${span(scene.election)} is too short to show; start a cluster with --learn to see the timers.`
      : `A ring is an election timer: it turns orange after ${span(scene.election)}, and expires at a random time before ${span(2 * scene.election)}.`);
    const seats = new Map(replicas.map((r, i) => [r.node, seat(i, replicas.length)]));
    const process = (/** @type {Replica} */ r) => {
      const known = state.nodes.find((n) => n.id === r.node)?.state ?? "";
      return ["dead", "paused"].includes(known) ? known : r.unreachable ? "unreachable" : "";
    };
    this.drawLinks(state, seats);
    fit(this.discs, replicas.length, createDisc);
    replicas.forEach((r, i) => this.drawDisc(this.discs.children[i], r, seat(i, replicas.length), process(r), scene && !scene.held ? scene.election : 0, replicas.filter((x) => x.role !== "learner").length));
    const flights = (scene?.flights ?? []).toSorted((a, b) => Number(isHeartbeat(b.event)) - Number(isHeartbeat(a.event))).slice(-mostFlights);
    fit(this.messages, flights.length, createMessage);
    flights.forEach((f, i) => this.drawFlight(this.messages.children[i], f, seats));
    this.drawWaiting(seats);
    this.notes.show((scene?.notes ?? []).toReversed(), (n) => n.id);
    const columns = Math.max(4, Math.min(24, Math.floor((byId("raft-logs").clientWidth - (this.steps() ? 470 : 320)) / 35)));
    const key = JSON.stringify([columns, this.steps(), this.replay.texts.size, this.selected, replicas.map((r) => [r.node, r.role, r.term, r.vote, r.commit, r.first, r.last, process(r)])]);
    if (key !== this.logsKey || replicas.some((r, i) => r.entries !== this.replicas[i].entries)) {
      this.logsKey = key;
      this.replicas = replicas;
      this.drawLogs(replicas, columns, process);
    }
    for (const button of this.logRows.querySelectorAll("button.breaks")) {
      attribute(button, "disabled", !this.breaker.on);
      attribute(button, "title", this.breaker.on ? null : "Turn on the fault switch first");
    }
  }

  /**
   * @param {State} state
   * @param {Map<number, Point>} seats
   */
  drawLinks(state, seats) {
    const paths = ["", ""];
    for (const [a, p] of seats) {
      for (const [b, q] of seats) {
        if (a < b) {
          paths[Number(state.links.some((l) => l.a === a && l.b === b && l.cut))] += `M${p.x} ${p.y}L${q.x} ${q.y}`;
        }
      }
    }
    attribute(this.wires, "d", paths[0]);
    attribute(this.cuts, "d", paths[1]);
  }

  /**
   * @param {Element} g
   * @param {Replica} r
   * @param {Point} p
   * @param {string} down why the replica does not take part; "" if it does
   * @param {number} election
   * @param {number} voters
   */
  drawDisc(g, r, p, down, election, voters) {
    const [, track, timer, , name, term, role, more] = g.children;
    attribute(g, "data-replica", r.node);
    attribute(g, "transform", `translate(${p.x} ${p.y})`);
    attribute(g, "class", `replica ${down ? "down" : r.role}${r.node === this.selected ? " chosen" : ""}`);
    say(name, `n${r.node}`);
    say(term, r.term ? `term ${generation(r.term, "term")}` : "");
    // Raft draws the timeout at random and does not reveal it, so the ring spans the longest possible one.
    const runs = !down && election >= shortestTimer && r.timer > 0 && r.role !== "leader" && r.role !== "learner";
    const elapsed = waited(r, this.at) / (2 * election);
    const left = Math.min(1, Math.max(0, 1 - (this.still.matches ? Math.floor(elapsed * 6) / 6 : elapsed)));
    attribute(track, "visibility", runs ? null : "hidden");
    attribute(timer, "visibility", runs ? null : "hidden");
    attribute(timer, "class", left > 0.5 ? "timer" : "timer due");
    attribute(timer, "stroke-dasharray", runs ? `${left.toFixed(3)} 1` : null);
    const campaigns = !down && r.role.endsWith("candidate");
    say(role, down || r.role);
    say(more, down ? "" : campaigns ? `${Math.max(1, r.grants.length)} of ${Math.floor(voters / 2) + 1} ${r.role === "candidate" ? "votes" : "pre-votes"}` : r.vote !== null && r.vote !== r.node ? `voted for n${r.vote}` : "");
    const side = p.x < stage.width / 2 - 1 ? -1 : 1;
    for (const text of [role, more]) {
      attribute(text, "x", side * (stage.ring + 9));
      attribute(text, "text-anchor", side < 0 ? "end" : "start");
    }
  }

  /**
   * @param {Element} g
   * @param {Flight} f
   * @param {Map<number, Point>} seats
   */
  drawFlight(g, f, seats) {
    const e = f.event;
    const progress = (this.at - f.start) / (f.end - f.start);
    const part = Math.min(reach(f), this.still.matches ? 0.5 : progress);
    const lost = f.fate === "dropped" && part === reach(f);
    attribute(g, "opacity", f.fate === "unknown" && reach(f) < 1 && !this.still.matches ? Math.min(1, 3 * (1 - progress)).toFixed(2) : null);
    drawMessage(g, e, seats, this.still.matches ? 0 : Math.max(0, part - 0.3), part, `${lost ? "× " : ""}${caption(e)}`.trim());
    g.classList.toggle("lost", lost);
  }

  /**
   * Draws the pending messages on their links, the oldest farthest from the sender.
   * @param {Map<number, Point>} seats
   */
  drawWaiting(seats) {
    const all = this.steps() ? this.stepper.pending : [];
    const shown = all.map((m) => ({ m, before: all.filter((x) => x.from === m.from && x.to === m.to && x.id < m.id).length })).filter((x) => x.before < mostWaiting).slice(0, mostFlights);
    fit(this.waiting, shown.length, createMessage);
    shown.forEach(({ m, before }, i) => {
      attribute(this.waiting.children[i], "data-id", m.id);
      drawMessage(this.waiting.children[i], m, seats, 0, 0.44 - 0.18 * before, String(m.id));
    });
  }

  /**
   * The cell with a replica's buttons during a hold.
   * @param {Replica} r
   * @param {boolean} dead
   */
  actions(r, dead) {
    const button = (/** @type {string} */ text, /** @type {() => void} */ click) => make("button", { type: "button", "aria-label": `${text} n${r.node}`, click }, text);
    if (dead) {
      return make("td", {}, button("Revive", () => this.stepper.process(r.node, "revive")));
    }
    const kill = button("Kill", () => this.stepper.process(r.node, "kill"));
    kill.classList.add("breaks");
    return make("td", {}, button("Time out", () => this.stepper.step({ action: "timeout", node: r.node })), kill);
  }

  /**
   * @param {Replica[]} replicas
   * @param {number} columns
   * @param {(r: Replica) => string} process
   */
  drawLogs(replicas, columns, process) {
    const end = Math.max(0, ...replicas.map((r) => r.last));
    const shown = Math.min(columns, end % 2 ** 40); // a generation's log begins at 1
    const indexes = Array.from({ length: shown }, (_, i) => end - shown + 1 + i);
    const about = (/** @type {number} */ index, /** @type {number} */ term) => this.replay.texts.get(`${index} ${term}`) ?? "";
    const head = make("tr", {}, ...["node", "role", "term", "vote", "commit"].map((t) => make("th", { scope: "col" }, t)), ...indexes.map((i) => make("th", { scope: "col", class: "entry" }, generation(i, "index"))),
      this.steps() && make("th", { scope: "col" }, "actions"));
    this.logHead.replaceChildren(head);
    fit(this.logRows, replicas.length, () => make("tr"));
    replicas.forEach((r, i) => {
      const row = this.logRows.children[i];
      const known = (/** @type {string} */ text) => make("td", {}, r.role === "unknown" ? "?" : text);
      // The buttons stay in place, because replacing them would lose the focus, or a click that has begun.
      const actions = `${r.node} ${process(r) === "dead"}`;
      [...row.children].filter((cell) => !this.steps() || cell.getAttribute("data-actions") !== actions).forEach((cell) => cell.remove());
      if (this.steps() && row.childElementCount === 0) {
        attribute(row.appendChild(this.actions(r, process(r) === "dead")), "data-actions", actions);
      }
      attribute(row, "class", r.node === this.selected ? "selected" : null);
      row.prepend(make("th", { scope: "row" }, `n${r.node}`), make("td", { class: `role ${process(r) ? "away" : r.role}` }, process(r) || r.role),
        known(generation(r.term, "term")), known(r.vote !== null ? `n${r.vote}` : r.unreachable ? "?" : "-"), known(generation(r.commit, "index")), ...indexes.map((index) => {
          const c = logCell(r, index);
          return make("td", { class: "entry" }, c.kind && make("span", { class: `${c.kind} term${c.term % termColors}`, title: about(index, c.term) || null }, c.text));
        }));
    });
    const newest = indexes.flatMap((index) => [...new Set(replicas.map((r) => logCell(r, index).term))].filter((term) => about(index, term)).sort((a, b) => a - b).map((term) => ({ index, term })));
    byId("raft-entries").replaceChildren(...newest.slice(-4).map((x) => make("li", {}, make("b", {}, generation(x.index, "index")), ` term ${generation(x.term, "term")}: ${about(x.index, x.term)}`)));
  }
}

/**
 * Adds or removes children until the parent has n.
 * @param {Element} parent
 * @param {number} n
 * @param {() => Element} create
 */
function fit(parent, n, create) {
  while (parent.childElementCount < n) {
    parent.append(create());
  }
  while (parent.childElementCount > n) {
    parent.lastElementChild?.remove();
  }
}

function createMessage() {
  return svg("g", {}, svg("path"), svg("g", {}, svg("rect"), svg("text")));
}

/**
 * Draws a message on its link. The parts of the way are between 0 and 1.
 * @param {Element} g
 * @param {{from?: number, to?: number, kind: string, rejected?: boolean}} m
 * @param {Map<number, Point>} seats
 * @param {number} behind where its trail begins
 * @param {number} part where it is
 * @param {string} label
 */
function drawMessage(g, m, seats, behind, part, label) {
  const [p, q] = [m.from, m.to].map((n) => seats.get(n ?? -1) ?? stage.client); // a node that is not an owner is a client
  const length = Math.hypot(q.x - p.x, q.y - p.y) || 1;
  const [dx, dy] = [(q.x - p.x) / length, (q.y - p.y) / length];
  // Messages keep to the right of their link, so that a request and a reply do not cover each other.
  const point = (/** @type {number} */ at) => {
    const along = stage.ring + at * (length - 2 * stage.ring);
    return `${(p.x + dx * along - dy * 6).toFixed(1)} ${(p.y + dy * along + dx * 6).toFixed(1)}`;
  };
  const [trail, body] = g.children;
  const [box, text] = body.children;
  const [w, h] = label ? [label.length * 6.6 + 12, 18] : [8, 8];
  attribute(g, "class", `message ${m.kind}${m.rejected ? " rejected" : ""}`);
  attribute(trail, "d", `M${point(behind)}L${point(part)}`);
  attribute(body, "transform", `translate(${point(part)})`);
  Object.entries({ x: -w / 2, y: -h / 2, width: w, height: h, rx: h / 2 }).forEach(([name, value]) => attribute(box, name, value));
  say(text, label);
}

function createDisc() {
  return svg("g", {}, svg("circle", { class: "body", r: stage.disc }), svg("circle", { class: "track", r: stage.ring }), svg("circle", { r: stage.ring, pathLength: 1, transform: "rotate(-90)" }),
    svg("path", { class: "star", d: icons.leads, transform: "translate(14 -40) scale(1.2)" }), svg("text", { class: "name", y: -6 }), svg("text", { class: "term", y: 10 }),
    svg("text", { class: "role", y: -3 }), svg("text", { class: "more", y: 13 }));
}
