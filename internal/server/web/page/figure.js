// The figure of nodes and links, its tables, and the votes that travel through it.

import { attribute, companyName, icons, make, rough, Rows, say, span, svg } from "./dom.js";
import { labelPlace, line, path, place, wrapLabel } from "./layout.js";

/** @typedef {import("./state.js").State} State */
/** @typedef {import("./state.js").Node} ClusterNode */
/** @typedef {import("./state.js").Link} Link */
/** @typedef {import("./layout.js").Layout} Layout */

/** How long a vote is under way on the screen. */
const travel = 450;

/**
 * What a node is called and does, in a few words.
 * @param {ClusterNode} node
 * @param {number} at
 */
export function condition(node, at) {
  const age = node.since_ms && node.state !== "alive" ? at - node.since_ms : 0;
  const since = age >= 1000 ? ` ${span(Math.floor(age / 1000) * 1000)}` : "";
  return node.state + since + (node.state === "alive" && node.catching_up ? ", catching up" : "");
}

/** @param {ClusterNode} node */
function leadership(node) {
  const who = node.master ? "master" : "";
  if (node.leads.length === 0) {
    return who;
  }
  const names = node.leads.map(companyName);
  return `${who && `${who}, `}leads ${names.length > 5 ? `${names.length} companies` : names.join(", ")}`;
}

/**
 * What is wrong with a link, in words; "ok" if nothing is.
 * @param {Link} link
 */
export function trouble(link) {
  const words = [];
  if (link.cut) {
    words.push("cut");
  }
  if (link.slow_us) {
    words.push(`${span(link.slow_us / 1000)} delay`);
  }
  if (link.loss) {
    words.push(`${Math.round(link.loss * 1000) / 10} % loss`);
  }
  return words.join(", ") || "ok";
}

export class Figure {
  /** @type {Layout} */
  layout = place([]);
  shape = "";
  /** @type {State | null} */
  state = null;
  selected = -1;

  /**
   * @param {HTMLElement} home
   * @param {HTMLElement} tables
   * @param {(node: number) => void} select
   */
  constructor(home, tables, select) {
    this.home = home;
    this.tables = tables;
    this.select = select;
    this.frames = svg("g", { class: "hosts" });
    this.mesh = svg("path", { class: "mesh" });
    this.lines = svg("g", { class: "links" });
    this.ballots = svg("g", { class: "ballots", "aria-hidden": "true" });
    this.discs = svg("g", { class: "discs", keydown: (event) => this.walk(event) });
    this.root = svg("svg", { role: "group", "aria-label": "Nodes; use the arrow keys to move between them" }, this.frames, this.mesh, this.lines, this.discs, this.ballots);
    home.append(this.root);
    /** @type {Rows<Link, SVGGElement>} */
    this.links = new Rows(this.lines, () => svg("g", {}, svg("title"), svg("path"), svg("g", { class: "mark" }), svg("text")), (g, link) => this.drawLink(g, link));
    /** @type {Rows<ClusterNode, SVGGElement>} */
    this.nodes = new Rows(this.discs, (node) => this.createNode(node), (g, node) => this.drawNode(g, node));
  }

  /**
   * @param {State} state
   * @param {number} selected
   * @param {boolean} moves whether what changed since the last call is shown as movement
   */
  show(state, selected, moves) {
    const before = this.state;
    this.state = state;
    this.selected = selected;
    const narrow = matchMedia("(max-width: 36rem)").matches;
    const shape = JSON.stringify([narrow, state.mesh, state.nodes.map((n) => (state.nodes.length > 24 ? [n.id, n.host] : n.id))]);
    if (shape !== this.shape) {
      this.shape = shape;
      this.layout = place(state.nodes, narrow);
      attribute(this.root, "viewBox", `0 0 ${this.layout.width} ${this.layout.height}`);
      this.frames.replaceChildren(...this.layout.hosts.map((h) => svg("g", {}, svg("rect", { x: h.x, y: h.y, width: h.width, height: h.height, rx: 6 }), svg("text", { x: h.x + 8, y: h.y + 15 }, h.name.slice(0, 40)))));
    }
    attribute(this.mesh, "d", state.mesh && this.layout.circle && state.nodes.length <= 12 ? this.web(state) : "");
    this.links.show(state.links, (l) => `${l.a}-${l.b}`, shape);
    this.nodes.show(state.nodes, (n) => n.id, `${shape} ${selected} ${Math.floor(state.at_ms / 1000)}`);
    this.elections(before, state, moves);
    if (!this.tables.hidden) {
      this.tables.replaceChildren(...listing(state));
    }
  }

  /**
   * The links of a mesh that are as they should be.
   * @param {State} state
   */
  web(state) {
    const ill = new Set(state.links.map((l) => `${l.a}-${l.b}`));
    let d = "";
    for (const a of state.nodes) {
      for (const b of state.nodes) {
        const l = a.id < b.id && a.state === "alive" && b.state === "alive" && !ill.has(`${a.id}-${b.id}`) ? line(this.layout, a.id, b.id) : null;
        d += l ? path(l, false) : "";
      }
    }
    return d;
  }

  /**
   * @param {SVGGElement} g
   * @param {Link} link
   */
  drawLink(g, link) {
    const l = line(this.layout, link.a, link.b);
    const [title, way, mark, words] = g.children;
    const what = trouble(link);
    attribute(g, "class", link.cut ? "link cut" : link.loss ? "link lossy" : link.slow_us ? "link slow" : "link");
    say(title, `link ${link.a}-${link.b}: ${what}`);
    attribute(way, "d", l && path(l, !link.cut && Boolean(link.loss)));
    attribute(mark, "transform", l && `translate(${l.label.x - 8} ${l.label.y - 8})`);
    mark.replaceChildren(...(link.cut ? [svg("circle", { cx: 8, cy: 8, r: 9 }), svg("path", { d: icons.away })] : []));
    attribute(words, "x", l?.label.x);
    attribute(words, "y", l && l.label.y - 8);
    say(words, link.cut || what === "ok" ? "" : what);
  }

  /**
   * @param {ClusterNode} node
   * @returns {SVGGElement}
   */
  createNode(node) {
    const choose = () => this.select(node.id);
    const press = (/** @type {KeyboardEvent} */ event) => {
      if (event.key === "Enter" || event.key === " ") {
        event.preventDefault();
        choose();
      }
    };
    return svg("g", { role: "button", "data-node": node.id, click: choose, keydown: press },
      svg("circle", { class: "halo" }), svg("circle", { class: "disc" }), svg("text", { class: "number" }, String(node.id)), svg("g", { class: "corner" }), " ", svg("text", { class: "state" }), " ", svg("text", { class: "more" }));
  }

  /**
   * @param {SVGGElement} g
   * @param {ClusterNode} node
   */
  drawNode(g, node) {
    const at = this.layout.at.get(node.id) ?? { x: 0, y: 0 };
    const r = this.layout.radius;
    const now = this.state?.at_ms ?? 0;
    const [halo, disc, , badge, state, more] = g.children;
    const well = node.state === "alive";
    const leads = leadership(node);
    const detector = well && (node.detector === "suspect" || node.detector === "dead") ? `detector: ${node.detector}` : "";
    attribute(g, "class", `node ${well ? "alive" : node.state}${node.leads.length > 0 ? " leads" : ""}${detector ? " doubted" : ""}`);
    attribute(g, "transform", `translate(${at.x} ${at.y})`);
    attribute(g, "aria-pressed", node.id === this.selected ? "true" : "false");
    attribute(g, "tabindex", node.id === this.selected || (this.selected < 0 && node === this.state?.nodes[0]) ? 0 : -1);
    attribute(halo, "r", r + 5);
    attribute(disc, "r", r);
    const mark = !well ? (["paused", "silent", "starting", "dead"].includes(node.state) ? node.state : "unknown") : node.leads.length > 0 ? "leads" : "";
    if (badge.getAttribute("data-mark") !== mark) {
      badge.setAttribute("data-mark", mark);
      badge.replaceChildren(...(mark ? [svg("circle", { r: 9 }), svg("path", { d: icons[mark], transform: "translate(-7 -7) scale(.875)" })] : []));
    }
    const badgeScale = Math.min(r / 20, 1); // on a small node, a badge of full size would cover the number
    attribute(badge, "transform", `translate(${r * 0.85} ${-r * 0.85}) scale(${badgeScale})`);
    const crowded = this.layout.at.size > 12; // there only what is wrong has room
    const side = labelPlace(at, this.layout);
    let y = side.y;
    for (const [element, text] of /** @type {[Element, string][]} */ ([
      [state, !well ? condition(node, now) : crowded ? "" : node.catching_up ? "catching up" : leads],
      [more, well ? detector || (node.ops && !crowded ? `${rough(node.ops)} ops/s` : "") : ""],
    ])) {
      const lines = wrapLabel(this.layout.circle ? text : "", side.letters);
      attribute(element, "text-anchor", side.anchor);
      element.replaceChildren(...lines.map((words, i) => svg("tspan", { x: side.x, y: y + 15 * i }, i < lines.length - 1 ? `${words} ` : words)));
      y += 15 * Math.max(1, lines.length);
    }
    // Its name begins with what can be seen, so that somebody who speaks to the page can say it.
    attribute(g, "aria-label", [`node ${node.id}`, state.textContent, more.textContent, condition(node, now), leads].filter((words, i, all) => words && all.indexOf(words) === i).join(", "));
  }

  /**
   * Arrow keys go from node to node; Home and End to the first and the last.
   * @param {KeyboardEvent} event
   */
  walk(event) {
    const all = /** @type {SVGGElement[]} */ ([...this.discs.children]);
    const here = all.findIndex((g) => g === document.activeElement);
    const step = { ArrowRight: 1, ArrowDown: 1, ArrowLeft: -1, ArrowUp: -1, Home: -here, End: all.length - 1 - here }[event.key];
    if (step === undefined || here < 0) {
      return;
    }
    event.preventDefault();
    const next = all[(here + step + all.length) % all.length];
    this.select(Number(next.getAttribute("data-node")));
    next.focus();
  }

  /**
   * Elections: requests and votes travel, a new leader flashes once. Without movement, lines show who gave a vote.
   * @param {State | null} before
   * @param {State} state
   * @param {boolean} moves
   */
  elections(before, state, moves) {
    const still = this.ballots.querySelector("path") ?? this.ballots.appendChild(svg("path"));
    let d = "";
    for (const company of state.companies) {
      const votes = company.votes;
      const was = before?.companies.find((c) => c.id === company.id);
      for (const voter of votes?.yes ?? []) {
        const l = votes && voter !== votes.asks ? line(this.layout, voter, votes.asks) : null;
        d += l ? path(l, false) : "";
      }
      if (!moves || !was || was === company) {
        continue;
      }
      if (votes) {
        const known = was.votes?.term === votes.term && was.votes.asks === votes.asks ? was.votes : null;
        if (!known) {
          company.owners.filter((o) => o.node !== votes.asks).forEach((o) => this.send(votes.asks, o.node, "ask"));
        }
        votes.yes.filter((v) => v !== votes.asks && !known?.yes.includes(v)).forEach((v) => this.send(v, votes.asks, "yes"));
        votes.no.filter((v) => !known?.no.includes(v)).forEach((v) => this.send(v, votes.asks, "no"));
      }
      if (company.leader !== undefined && company.leader !== was.leader) {
        this.flash(company.leader);
      }
    }
    attribute(still, "d", d);
  }

  /**
   * @param {number} from
   * @param {number} to
   * @param {string} kind
   */
  send(from, to, kind) {
    const l = line(this.layout, from, to);
    if (l) {
      const dot = svg("circle", { r: 4, class: kind });
      this.animate(dot, [{ transform: `translate(${l.from.x}px, ${l.from.y}px)` }, { transform: `translate(${l.to.x}px, ${l.to.y}px)` }], travel);
    }
  }

  /** @param {number} node */
  flash(node) {
    const at = this.layout.at.get(node);
    if (at) {
      const ring = svg("circle", { r: this.layout.radius, class: "won" });
      const there = `translate(${at.x}px, ${at.y}px)`;
      this.animate(ring, [{ transform: `${there} scale(1)`, opacity: 1 }, { transform: `${there} scale(2.2)`, opacity: 0 }], 2 * travel);
    }
  }

  /**
   * @param {SVGElement} element
   * @param {Keyframe[]} frames
   * @param {number} duration
   */
  animate(element, frames, duration) {
    if (matchMedia("(prefers-reduced-motion: reduce)").matches || this.ballots.childElementCount > 200) {
      return;
    }
    this.ballots.append(element);
    element.animate(frames, { duration, easing: "ease-in-out" }).finished.finally(() => element.remove());
  }
}

/**
 * The same as tables.
 * @param {State} state
 */
function listing(state) {
  const nodes = state.nodes.map((n) => [`node ${n.id}`, condition(n, state.at_ms) + (n.master ? ", master" : ""), n.leads.map(companyName).join(", ") || "-", n.owns.length, n.memory ? `${Math.round(n.memory / 1048576)} MiB` : "-", n.state === "alive" ? rough(n.ops) : "-",
    n.p99_us ? span(n.p99_us / 1000) : "-", (n.host ?? "-") + (n.zone ? ` (${n.zone})` : ""), n.http ?? "-"]);
  const links = state.links.map((l) => [`${l.a}-${l.b}`, trouble(l)]);
  return [
    table("Nodes", ["node", "state", "leads", "owns", "memory", "ops/s", "p99", "host", "HTTP"], nodes),
    links.length > 0 ? table(state.mesh ? "Links with faults" : "Links", ["link", "state"], links) : make("p", { class: "quiet" }, "All nodes are directly connected, and no link has a fault."),
  ];
}

/**
 * @param {string} caption
 * @param {string[]} head
 * @param {(string | number)[][]} rows the first cell names the row
 */
export function table(caption, head, rows) {
  return make("table", { class: "plain" }, make("caption", {}, caption), make("thead", {}, make("tr", {}, ...head.map((h) => make("th", { scope: "col" }, h)))),
    make("tbody", {}, ...rows.map((row) => make("tr", {}, ...row.map((cell, i) => (i === 0 ? make("th", { scope: "row" }, String(cell)) : make("td", {}, String(cell))))))));
}
