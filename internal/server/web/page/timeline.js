// The last ten minutes as a strip: operations each second, when something could not be used, and what happened. A slider
// winds the page back.

import { attribute, byId, clock, say, span, svg } from "./dom.js";
import { kept, summary } from "./state.js";

/** @typedef {import("./state.js").History} History */

const width = 1000;
const height = 40;
const parts = 250;

export class Timeline {
  /** @type {number | null} the time that is shown; null: now */
  at = null;
  drawn = 0;

  /**
   * @param {History} history
   * @param {() => void} changed
   */
  constructor(history, changed) {
    this.history = history;
    this.changed = changed;
    this.slider = /** @type {HTMLInputElement} */ (byId("time"));
    this.area = svg("path", { class: "ops" });
    this.bad = svg("path", { class: "unavailable" });
    this.poor = svg("path", { class: "degraded" });
    this.ticks = svg("path", { class: "ticks" });
    this.here = svg("path", { class: "here" });
    byId("chart").append(svg("svg", { viewBox: `0 0 ${width} ${height}`, preserveAspectRatio: "none" }, this.poor, this.bad, this.area, this.ticks, this.here));
    this.slider.addEventListener("input", () => this.go(Number(this.slider.value)));
    this.slider.addEventListener("keydown", (event) => this.key(event));
    byId("now").addEventListener("click", () => {
      this.go(null);
      this.slider.focus();
    });
  }

  /** The moment that is shown. */
  moment() {
    const all = this.history.moments;
    return this.at === null ? all.at(-1) : all[this.history.index(this.at)];
  }

  /** @param {number | null} at */
  go(at) {
    const last = this.history.moments.at(-1);
    this.at = at === null || !last || at >= last.at ? null : at;
    this.drawn = 0;
    this.changed();
  }

  /**
   * Like go, but for small steps, and also for a time after the last moment.
   * @param {number | null} at
   */
  hold(at) {
    this.at = at;
    this.changed();
  }

  /**
   * Arrow keys go from one change to the next, wherever it lies in time.
   * @param {KeyboardEvent} event
   */
  key(event) {
    const all = this.history.moments;
    const now = this.at === null ? all.length - 1 : this.history.index(this.at);
    const step = { ArrowLeft: -1, ArrowDown: -1, ArrowRight: 1, ArrowUp: 1, PageUp: 10, PageDown: -10 }[event.key];
    if (step !== undefined && all.length > 0) {
      event.preventDefault();
      this.go(all[Math.min(all.length - 1, Math.max(0, now + step))].at);
    }
  }

  /** @returns {{from: number, to: number}} what the strip spans: a minute at least */
  span() {
    const all = this.history.moments;
    const to = all.at(-1)?.at ?? 0;
    return { from: Math.min(all[0]?.at ?? 0, Math.max(to - 60_000, to - kept.ms)), to };
  }

  draw() {
    const all = this.history.moments;
    const last = all.at(-1);
    if (!last) {
      return;
    }
    const { from, to } = this.span();
    const x = (/** @type {number} */ at) => Math.round(((at - from) / Math.max(1, to - from)) * width * 10) / 10;
    attribute(this.slider, "min", from);
    attribute(this.slider, "max", to);
    this.slider.value = String(this.at ?? to);
    const shown = this.at === null ? "now" : `${clock(this.moment()?.at ?? 0, true)}, ${span(Math.round(Math.max(0, to - this.at) / 1000) * 1000)} ago`;
    attribute(this.slider, "aria-valuetext", shown);
    say(byId("shown"), this.at === null ? `now ${clock(to)}` : shown);
    say(byId("from"), clock(from));
    byId("now").hidden = this.at === null;
    attribute(this.here, "d", this.at === null ? "" : `M${x(this.at)} 0v${height}`);
    if (last.at - this.drawn < 1000) {
      return; // the strip is worth a drawing a second
    }
    this.drawn = last.at;
    const sums = summary(all, from, to, parts);
    const most = Math.max(10, ...sums.map((s) => s.ops));
    const step = width / parts;
    attribute(this.area, "d", `M0 ${height}${sums.map((s, i) => `L${i * step} ${Math.round((height - (s.ops / most) * (height - 6)) * 10) / 10}h${step}`).join("")}V${height}z`);
    for (const [path, state] of /** @type {[Element, string][]} */ ([[this.bad, "unavailable"], [this.poor, "degraded"]])) {
      attribute(path, "d", sums.map((s, i) => (s.state === state ? `M${i * step} 0h${step}v${height}h-${step}z` : "")).join(""));
    }
    attribute(this.ticks, "d", last.state.events.filter((e) => e.at_ms >= from).map((e) => `M${x(e.at_ms)} ${height - 9}v9`).join(""));
  }
}
