// Which node owns and leads what: a table of companies and nodes, and what occupies each company's addresses.

import { bytes, clock, companyName, count, generation, icon, make, prose, rough, Rows, say, span, svg } from "./dom.js";
import { mostOnCircle, placeSegments } from "./layout.js";

/** @typedef {import("./state.js").State} State */
/** @typedef {import("./state.js").Company} Company */

/** What the marks mean. @type {{[mark: string]: string}} */
const meanings = {
  leads: "leader",
  owns: "follower",
  away: "unreachable",
  asks: "campaigning",
  grants: "said yes",
  cut: "cut off",
  joins: "joining",
  leaves: "leaving",
  behind: "catching up",
  damaged: "damaged",
  disputed: "disputed",
};

/** The marks of owners that answer no requests. */
const notServing = ["away", "damaged", "disputed"];

/** What the kinds of segments of a bar mean, in the order of the legend. @type {{[kind: string]: string}} */
const segmentKinds = {
  block: "block",
  hole: "hole",
  unused: "unused",
  part: "spans companies",
  tables: "tables",
  reserved: "reserved",
};

/** The percentage of a bar that a letter of a label takes, if the bar is as narrow as it gets on a laptop. */
const letterShare = 1.3;

/** With more companies, the bars of the empty ones come last, as in the graph. The others would need scrolling to be seen. */
const mostInPlace = 6;

const explanation = "Each bar has its own scale, and sizes include padding. " +
  "Best fit: a new block takes the smallest hole in its company that fits. Coalescing: a freed block merges with adjacent holes.";

/**
 * What there is to say about a company: its election, or what is wrong with it.
 * @param {Company} company
 * @param {number} at
 */
function remark(company, at) {
  const lost = company.lost_ms && !company.unknown ? ` for ${span(Math.max(0, at - company.lost_ms))}` : "";
  // An election says less than the reason if too few owners are left to win it.
  if (!company.votes || company.owners.filter((o) => !notServing.includes(o.mark)).length < company.votes.needs) {
    return company.why ? `${company.state}${lost}: ${company.why}` : "";
  }
  const v = company.votes;
  const gave = (/** @type {number[]} */ all, /** @type {string} */ what) => (all.length > 0 ? `; ${all.map((n) => `n${n}`).join(", ")} said ${what}` : "");
  return `${company.state}${lost}: n${v.asks} is a ${v.pre_vote ? "pre-candidate for" : "candidate in"} term ${generation(v.term, "term")}${gave(v.yes.filter((n) => n !== v.asks), "yes")}${gave(v.no, "no")}; ${v.needs} votes needed`;
}

/** The table of companies and nodes. */
export class Matrix {
  columns = "";
  words = false;
  wide = false;

  /**
   * @param {HTMLElement} home
   * @param {HTMLElement} legend
   */
  constructor(home, legend) {
    this.legend = legend;
    this.head = make("thead");
    this.body = make("tbody");
    this.table = make("table", { class: "matrix", "aria-label": "Companies and the nodes that own them" }, this.head, this.body);
    this.remarks = make("ul", { class: "remarks" });
    home.append(this.remarks, this.table);
    /** @type {number[]} */
    this.nodes = [];
    this.at = 0;
    /** @type {Rows<Company, HTMLTableRowElement>} */
    this.rows = new Rows(this.body, () => make("tr"), (row, company) => this.draw(row, company));
  }

  /**
   * @param {State} state
   * @param {number} selected
   * @param {boolean} words marks as words
   */
  show(state, selected, words) {
    // With many nodes most cells would be empty: then the owners are listed.
    this.wide = state.nodes.length > mostOnCircle;
    this.nodes = this.wide ? [] : state.nodes.map((n) => n.id);
    this.at = state.at_ms;
    this.words = words;
    // Remarks stand in their companies' rows while there is room, and above the table otherwise.
    const above = this.nodes.length > 10;
    this.table.classList.toggle("narrow", above);
    const ill = above ? state.companies.filter((c) => remark(c, this.at)) : [];
    this.remarks.replaceChildren(...ill.slice(0, 8).map((c) => make("li", { class: c.state }, ...prose(`${c.id === 0 ? "directory" : `company ${c.id}`}: ${remark(c, this.at)}`))), ill.length > 8 ? make("li", {}, `and ${ill.length - 8} more`) : "");
    const columns = `${this.nodes} ${this.wide} ${selected} ${words}`;
    if (columns !== this.columns) {
      this.columns = columns;
      this.selected = selected;
      const name = (/** @type {number} */ n) => (above && n > 9 ? `${n}` : `n${n}`); // long names would run together
      this.head.replaceChildren(make("tr", {}, make("th", { scope: "col" }, "company"), this.wide && make("th", { scope: "col" }, "owners"), ...this.nodes.map((n) => make("th", { scope: "col", class: n === selected ? "node selected" : "node" }, name(n))),
        ...["term", "used", "changes/s"].map((t) => make("th", { scope: "col", class: "number" }, t)), make("th", { scope: "col", class: "remark" }, make("span", { class: "hidden" }, "status"))));
    }
    const troubled = state.companies.some((c) => c.lost_ms);
    this.rows.show(state.companies, (c) => c.id, troubled ? `${columns} ${Math.floor(state.at_ms / 250)}` : columns);
    const seen = new Set(state.companies.flatMap((c) => c.owners.map((o) => o.mark)));
    const marks = Object.keys(meanings).filter((m) => seen.has(m));
    if (this.legend.dataset.marks !== marks.join()) {
      this.legend.dataset.marks = marks.join();
      this.legend.replaceChildren(...marks.map((m) => make("span", {}, icon(m), ` ${meanings[m]}`)));
    }
  }

  /**
   * @param {HTMLTableRowElement} row
   * @param {Company} company
   */
  draw(row, company) {
    const marks = new Map(company.owners.map((o) => [o.node, o.mark]));
    const share = company.capacity ? company.used / company.capacity : 0;
    row.className = company.state;
    row.replaceChildren(
      make("th", { scope: "row" }, companyName(company.id)),
      ...(this.wide ? [make("td", { class: "owners" }, ...company.owners.map((o) => make("span", { class: o.mark, title: meanings[o.mark] }, icon(o.mark), make("span", { class: "hidden" }, `${meanings[o.mark]}: `), `n${o.node}`)))] : []),
      ...this.nodes.map((n) => {
        const mark = marks.get(n);
        const chosen = n === this.selected ? " selected" : "";
        if (!mark) {
          return make("td", { class: `node${chosen}` });
        }
        const meaning = meanings[mark] ?? mark;
        return make("td", { class: `node ${mark}${chosen}`, title: `node ${n}: ${meaning}` }, this.words ? meaning : icon(mark), !this.words && make("span", { class: "hidden" }, meaning));
      }),
      ...[generation(company.term, "term"), company.capacity ? percent(share) : "-", rough(company.ops)].map((text) => make("td", { class: "number" }, company.unknown ? "?" : text)),
      make("td", { class: "remark" }, ...prose(remark(company, this.at))),
    );
  }
}

/** @param {number} share */
function percent(share) {
  return share > 0 && share < 0.01 ? "<1 %" : `${Math.round(share * 100)} %`;
}

/**
 * Describes a segment of a bar, for its tooltip.
 * @param {import("./state.js").Segment} segment
 */
function describeSegment(segment) {
  if (!segment.run) {
    return `${segmentKinds[segment.kind] ?? segment.kind}, ${bytes(segment.length)}`;
  }
  return `several small ranges, ${bytes(segment.length)}${segment.free ? `, of which ${bytes(segment.free)} in holes` : ""}`;
}

/**
 * Labels a segment with its size, if that fits. A number of bytes may lose its unit.
 * @param {import("./state.js").Segment} segment
 * @param {number} width as a percentage of the bar
 */
function labelSegment(segment, width) {
  const size = bytes(segment.length);
  const choices = segment.run ? [] : [size, size.replace(/ B$/, "")];
  return choices.find((label) => width >= label.length * letterShare);
}

/** @param {Company} company */
function isEmpty(company) {
  return !company.unknown && !company.used;
}

/** A bar for each company, which shows its blocks and holes to scale. */
export class AddressSpace {
  words = false;
  /** @type {WeakMap<Element, string>} the bar that each strip shows, as JSON */
  drawn = new WeakMap();

  /**
   * @param {HTMLElement} home
   * @param {HTMLElement} legend
   * @param {(address: string) => void} look
   */
  constructor(home, legend, look) {
    this.legend = legend;
    this.look = look;
    /** @type {Rows<Company, HTMLDivElement>} */
    this.rows = new Rows(home, (company) => this.create(company), (row, company) => this.draw(row, company));
  }

  /** @param {State} state */
  show(state) {
    const companies = state.companies.filter((c) => c.base);
    if (companies.length > mostInPlace) {
      companies.sort((a, b) => Number(isEmpty(a)) - Number(isEmpty(b)));
    }
    this.rows.show(companies, (c) => c.id);
    this.explain(companies.flatMap((c) => c.space?.bar?.segments ?? []));
  }

  /**
   * Fills the legend with what the bars show.
   * @param {import("./state.js").Segment[]} segments
   */
  explain(segments) {
    const seen = new Set(["block", "hole", "unused", ...segments.map((s) => s.kind)]);
    const kinds = Object.keys(segmentKinds).filter((kind) => seen.has(kind));
    const tiny = segments.some((s) => s.tiny);
    if (this.legend.dataset.shown === `${kinds} ${tiny}`) {
      return;
    }
    this.legend.dataset.shown = `${kinds} ${tiny}`;
    const entries = kinds.map((kind) => make("span", {}, make("span", { class: `swatch ${kind}` }), ` ${segmentKinds[kind]}`));
    this.legend.replaceChildren(...entries, tiny ? make("span", {}, "▼ too narrow to see") : "", make("span", {}, explanation));
  }

  /**
   * @param {Company} company
   * @returns {HTMLDivElement}
   */
  create(company) {
    const base = make("button", { type: "button", class: "base", click: () => this.look(company.base ?? "") }, company.base);
    const strip = svg("svg", { class: "strip", "aria-hidden": "true" });
    return make("div", { class: "window", "data-company": company.id }, make("b", {}, companyName(company.id)), base, make("span", { class: "room" }), strip);
  }

  /**
   * @param {HTMLDivElement} row
   * @param {Company} company
   */
  draw(row, company) {
    const [, , room, strip] = row.children;
    const space = company.space;
    // There is no bar until a leader has measured the layout.
    const bar = company.unknown ? undefined : space?.bar;
    strip.classList.toggle("unknown", !bar && Boolean(company.unknown || company.used));

    // The row is redrawn for every change of the company. Replacing the segments each time would lose clicks and tooltips.
    const drawn = JSON.stringify(bar ?? null);
    if (this.drawn.get(strip) !== drawn) {
      this.drawn.set(strip, drawn);
      const placed = bar ? placeSegments(bar) : [];
      const tiny = placed.filter((p) => p.segment.tiny);
      strip.replaceChildren(...placed.map((p) => this.segment(p)), ...tiny.map((p) => this.pointer(p)));
    }

    if (company.unknown) {
      say(room, "unknown: no owner is reachable");
      return;
    }
    const scale = bar?.segments.length ? `bar of ${bytes(bar.length)}; ` : "";
    const use = `${bytes(company.used)} used, ${count(company.allocations, "allocation")}`;
    const free = space ? `, largest free ${bytes(space.free)}${company.leader === undefined ? ` as of ${clock(space.at_ms)}` : ""}` : "";
    say(room, `${company.state === "unavailable" ? "last known: " : ""}${scale}${use}${free}`);
  }

  /**
   * Draws a segment. A run is filled from the bottom, to the share of it that is not free.
   * @param {ReturnType<typeof placeSegments>[number]} placed
   */
  segment(placed) {
    const { segment, left, width, filled } = placed;
    const across = { x: `${left}%`, width: `${width}%` };
    const label = labelSegment(segment, width);
    return this.clickable(placed, `segment ${segment.kind}${segment.run ? " run" : ""}`,
      svg("rect", { ...across, class: "whole", height: "100%" }),
      svg("rect", { ...across, class: "filled", y: `${100 - filled}%`, height: `${filled}%` }),
      label !== undefined && svg("text", { x: `${left + width / 2}%`, y: "50%" }, label));
  }

  /**
   * Points out a tiny segment.
   * @param {ReturnType<typeof placeSegments>[number]} placed
   */
  pointer(placed) {
    return this.clickable(placed, "pointer", svg("text", { x: `${placed.left + placed.width / 2}%`, y: 0 }, "▼"));
  }

  /**
   * Groups what is drawn for a segment. A click on it looks up the segment's address.
   * @param {ReturnType<typeof placeSegments>[number]} placed
   * @param {string} classes
   * @param {...import("./dom.js").Child} children
   */
  clickable({ segment, address }, classes, ...children) {
    const tooltip = svg("title", {}, `${address}: ${describeSegment(segment)}`);
    return svg("g", { class: classes, click: () => this.look(address) }, tooltip, ...children);
  }
}
