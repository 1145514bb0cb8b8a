// Which node owns and leads what: a table of companies and nodes, and how full each company's addresses are.

import { attribute, bytes, clock, companyName, count, generation, icon, make, prose, rough, Rows, say, span, svg } from "./dom.js";
import { mostOnCircle, shades, stripCells } from "./layout.js";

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
};

/** The number of cells in a strip until the company's layout is known. */
const cells = 512;

/**
 * What there is to say about a company: its election, or what is wrong with it.
 * @param {Company} company
 * @param {number} at
 */
function remark(company, at) {
  const lost = company.lost_ms && !company.unknown ? ` for ${span(Math.max(0, at - company.lost_ms))}` : "";
  // An election says less than the reason if too few owners are left to win it.
  if (!company.votes || company.owners.filter((o) => o.mark !== "away").length < company.votes.needs) {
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
      this.head.replaceChildren(make("tr", {}, make("th", { scope: "col" }, "company"), this.wide && make("th", { scope: "col" }, "owners"), ...this.nodes.map((n) => make("th", { scope: "col", class: n === selected ? "node selected" : "node" }, `n${n}`)),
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

/** How full the companies' addresses are. */
export class AddressSpace {
  words = false;

  /**
   * @param {HTMLElement} home
   * @param {(address: string) => void} look
   */
  constructor(home, look) {
    this.home = home;
    this.look = look;
    /** @type {Rows<Company, HTMLDivElement>} */
    this.rows = new Rows(home, (company) => this.create(company), (row, company) => this.draw(row, company));
  }

  /** @param {State} state */
  show(state) {
    this.rows.show(state.companies.filter((c) => c.base), (c) => c.id);
  }

  /**
   * @param {Company} company
   * @returns {HTMLDivElement}
   */
  create(company) {
    const strip = svg("svg", { class: "strip", preserveAspectRatio: "none", "aria-hidden": "true", click: (event) => this.pick(event, company.id) }, ...[0, 1, 2, 3].map((i) => svg("path", { class: `shade${i}` })));
    return make("div", { class: "window", "data-company": company.id }, make("b", {}, companyName(company.id)), make("button", { type: "button", class: "base", click: () => this.look(company.base ?? "") }, company.base), strip, make("span", { class: "room" }));
  }

  /**
   * @param {HTMLDivElement} row
   * @param {Company} company
   */
  draw(row, company) {
    const [, , strip, room] = row.children;
    const space = company.space;
    // Only a leader measures the layout.
    const free = space ? `, largest free ${bytes(space.free)}${company.leader === undefined ? ` as of ${clock(space.at_ms)}` : ""}` : "";
    // Until somebody has looked where allocations are, the strip tells how much they are.
    const used = space?.used ?? "9".repeat(company.capacity ? Math.ceil((company.used / company.capacity) * cells) : 0);
    attribute(strip, "viewBox", `0 0 ${space ? stripCells(space, company.capacity) : cells} 1`);
    attribute(strip, "data-cell", space ? space.cell : company.capacity / cells);
    strip.classList.toggle("unknown", Boolean(company.unknown));
    shades(company.unknown ? "" : used).forEach((d, i) => attribute(strip.children[i], "d", d));
    say(room, company.unknown ? "unknown: no owner is reachable" : `${company.state === "unavailable" ? "last known: " : ""}${bytes(company.used)} used, ${count(company.allocations, "allocation")}${free}`);
  }

  /**
   * Looks at the address that was clicked.
   * @param {MouseEvent} event
   * @param {number} id
   */
  pick(event, id) {
    const row = this.rows.rows.get(id);
    const strip = /** @type {SVGSVGElement} */ (event.currentTarget);
    const shown = strip.viewBox.baseVal.width;
    const box = strip.getBoundingClientRect();
    const cell = Math.min(shown - 1, Math.max(0, Math.floor(((event.clientX - box.left) / box.width) * shown)));
    const base = row?.item?.base;
    if (base) {
      this.look(`0x${(BigInt(base) + BigInt(cell) * BigInt(Math.floor(Number(strip.getAttribute("data-cell"))))).toString(16)}`);
    }
  }
}
