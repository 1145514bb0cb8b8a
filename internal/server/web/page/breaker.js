// Breaking and healing by hand. What a command costs and whether it can be done, the cluster says.

import { attribute, byId, make, prose, say, span } from "./dom.js";

/** @typedef {import("./state.js").State} State */
/** @typedef {(method: string, path: string, body?: object) => Promise<any>} Ask */

/** How long what is broken here stays so, unless somebody chooses otherwise. */
const usual = "30s";

export class Breaker {
  /** @type {State | null} */
  state = null;
  on = false;
  node = -1;
  other = -1;
  /** @type {"live" | "past" | "saved"} */
  time = "live";
  shape = "";
  busy = 0;

  /**
   * @param {HTMLElement} home
   * @param {Ask} ask
   * @param {(node: number) => void} select
   */
  constructor(home, ask, select) {
    this.ask = ask;
    this.select = select;
    const button = (/** @type {string} */ key, /** @type {string} */ text, /** @type {() => void} */ does, breaks = true) =>
      make("button", { type: "button", class: breaks ? "breaks" : "heals", "aria-keyshortcuts": key || null, click: does }, text, key && make("kbd", { "aria-hidden": "true" }, key));
    this.power = make("button", { type: "button", role: "switch", id: "power", "aria-checked": "false", "aria-labelledby": "break-title", click: () => this.turn(!this.on) }, make("span", { "aria-hidden": "true" }, "off"));
    this.length = this.choice("fault duration", [["5s", "5 s"], ["10s", "10 s"], [usual, "30 s"], ["2m", "2 min"], ["", "until healed"]], usual);
    this.nodes = this.choice("node", [], "", () => this.select(Number(this.nodes.value)));
    this.others = this.choice("node at the other end of the link", [], "", () => (this.other = Number(this.others.value)));
    this.delay = this.choice("delay", [["20ms", "20 ms"], ["50ms", "50 ms"], ["200ms", "200 ms"], ["1s", "1 s"]], "50ms");
    this.loss = this.choice("loss", [["5%", "5 %"], ["10%", "10 %"], ["30%", "30 %"], ["60%", "60 %"]], "10%");
    this.kill = button("k", "Kill", () => this.down("kill"));
    this.pause = button("p", "Pause", () => this.down("pause"));
    this.cut = button("c", "Cut off", () => this.isolate());
    this.revive = button("r", "Revive", () => this.raise("revive"), false);
    this.resume = button("r", "Resume", () => this.raise("resume"), false);
    this.healAll = button("h", "Heal all", () => this.heal(null), false);
    this.faults = make("ul", { class: "faults" });
    this.why = make("p", { class: "quiet" });
    this.said = make("p", { class: "said", role: "status" });
    const link = (/** @type {() => string} */ words) => () => this.fault(words());
    const pair = () => `${this.node} ${this.other}`;
    this.controls = make("div", { class: "controls" },
      make("p", { class: "row" }, this.power, make("label", {}, "Duration ", this.length)),
      make("p", { class: "row", id: "of-node" }, make("label", {}, "Node ", this.nodes), this.kill, this.pause, this.cut, this.revive, this.resume),
      make("p", { class: "row", id: "of-link" }, make("label", {}, "Link to ", this.others), button("", "Slow", link(() => `slow ${pair()} ${this.delay.value}`)), this.delay,
        button("", "Lossy", link(() => `drop ${pair()} ${this.loss.value}`)), this.loss, button("", "Cut", link(() => `partition ${this.node}|${this.other}`))),
      this.said, this.faults, make("p", { class: "row" }, this.healAll));
    home.append(this.why, this.controls);
    document.addEventListener("keydown", (event) => this.key(event));
  }

  /**
   * @param {string} name
   * @param {string[][]} options value and text
   * @param {string} value
   * @param {() => void} [change]
   */
  choice(name, options, value, change = () => {}) {
    return make("select", { "aria-label": name, change }, ...options.map(([v, text]) => make("option", { value: v, selected: v === value }, text)));
  }

  /** @param {boolean} on */
  turn(on) {
    this.on = on;
    this.draw();
  }

  /**
   * @param {State} state
   * @param {number} node the selected one
   * @param {"live" | "past" | "saved"} time
   */
  show(state, node, time) {
    this.state = state;
    this.node = node;
    this.time = time;
    this.draw();
  }

  draw() {
    const state = this.state;
    if (!state) {
      return;
    }
    const able = state.control && this.time !== "saved";
    this.controls.hidden = !able;
    this.why.hidden = able && this.time === "live" && this.on;
    const why = this.time === "saved" ? "Faults cannot be injected into a recording."
      : !state.control ? "Injecting faults requires a launcher (`dmalloc up`), or nodes that were started with --drills."
      : this.time === "past" ? "The page is rewound. Return to the live view to inject or heal faults."
      : "Turn on the switch to inject faults. Each fault ends after the selected duration.";
    if (this.why.dataset.text !== why) {
      this.why.dataset.text = why;
      this.why.replaceChildren(...prose(why));
    }
    attribute(this.power, "aria-checked", this.on ? "true" : "false");
    say(/** @type {Element} */ (this.power.firstChild), this.on ? "on" : "off");
    const ids = state.nodes.map((n) => n.id);
    if (!ids.includes(this.node)) {
      this.node = ids[0] ?? -1;
    }
    if (!ids.includes(this.other) || this.other === this.node) {
      this.other = ids.find((id) => id !== this.node) ?? -1;
    }
    const shape = `${ids} ${this.node}`;
    if (shape !== this.shape) {
      this.shape = shape;
      this.nodes.replaceChildren(...ids.map((id) => make("option", { value: id }, String(id))));
      this.others.replaceChildren(...ids.filter((id) => id !== this.node).map((id) => make("option", { value: id }, String(id))));
    }
    this.nodes.value = String(this.node);
    this.others.value = String(this.other);
    const is = state.nodes.find((n) => n.id === this.node)?.state ?? "";
    this.kill.hidden = this.pause.hidden = this.cut.hidden = is === "dead" || is === "paused";
    this.revive.hidden = is !== "dead";
    this.resume.hidden = is !== "paused";
    for (const button of this.controls.querySelectorAll("button.breaks")) {
      attribute(button, "disabled", !this.on || this.time !== "live" || ids.length < 2 && button !== this.kill && button !== this.pause);
    }
    for (const button of this.controls.querySelectorAll("button.heals")) {
      attribute(button, "disabled", this.time !== "live");
    }
    this.healAll.hidden = !state.faults.some((f) => f.id);
    this.list(state);
  }

  /** @param {State} state */
  list(state) {
    const key = JSON.stringify([this.time, state.faults.map((f) => [f.id, f.fault])]);
    if (this.faults.dataset.key !== key) {
      this.faults.dataset.key = key;
      this.faults.replaceChildren(...state.faults.map((f) => make("li", {}, make("code", {}, f.fault), make("span", { class: "quiet" }),
        f.id > 0 && make("button", { type: "button", class: "heals", "aria-label": `Heal ${f.fault}`, disabled: this.time !== "live", click: () => this.heal(f.id) }, "Heal"))));
    }
    state.faults.forEach((f, i) => say(this.faults.children[i].children[1], f.left_ms ? `ends in ${span(Math.ceil(f.left_ms / 1000) * 1000)}` : f.id ? "until healed" : "until the node is revived or resumed"));
  }

  /** @param {KeyboardEvent} event */
  key(event) {
    const target = /** @type {HTMLElement} */ (event.target);
    const button = { k: this.kill, p: this.pause, c: this.cut, r: this.revive.hidden ? this.resume : this.revive, h: this.healAll }[event.key];
    if (button && this.on && !button.hidden && !event.ctrlKey && !event.metaKey && !event.altKey && !target.closest("input, select, textarea, dialog")) {
      event.preventDefault();
      button.click();
    }
  }

  /** What a request says of its length: nothing if it is to last. */
  lasts() {
    return this.length.value ? { for: this.length.value } : {};
  }

  /**
   * Does something and says how it went.
   * @param {string} doing
   * @param {() => Promise<string>} work
   */
  async run(doing, work) {
    const turn = ++this.busy;
    say(this.said, `${doing} …`);
    const text = await work().catch((error) => (error instanceof Error ? error.message : String(error)));
    if (turn === this.busy) {
      say(this.said, text);
    }
  }

  /**
   * Kills or pauses the selected node.
   * @param {"kill" | "pause"} how
   */
  async down(how) {
    const node = this.node;
    if (!(await this.agreed(how === "kill" ? `Kill node ${node}` : `Pause node ${node}`))) {
      return;
    }
    await this.run(how === "kill" ? `killing node ${node}` : `pausing node ${node}`, async () => {
      const done = await this.ask("POST", `v1/nodes/${node}/${how}`, this.lasts());
      const led = (done.took_over ?? []).map((/** @type {{company: number, node: number, gap_ms: number}} */ t) => `node ${t.node} took over ${t.company === 0 ? "the directory" : `company ${t.company}`} after ${span(t.gap_ms)}`);
      return [`Node ${node} ${how === "kill" ? "killed" : "paused"}`, ...led].join("; ") + ".";
    });
  }

  async isolate() {
    const node = this.node;
    const rest = (this.state?.nodes ?? []).map((n) => n.id).filter((id) => id !== node);
    if (await this.agreed(`Cut off node ${node}`)) {
      await this.fault(`partition ${node}|${rest}`);
    }
  }

  /** @param {"revive" | "resume"} how */
  raise(how) {
    const node = this.node;
    return this.run(how === "revive" ? `reviving node ${node}` : `resuming node ${node}`, async () => {
      const done = await this.ask("POST", `v1/nodes/${node}/${how}`);
      return `Node ${node} ${how === "revive" ? "revived" : "resumed"} in ${span(done.ms)}.`;
    });
  }

  /** @param {string} words */
  fault(words) {
    return this.run(words, async () => {
      const done = await this.ask("POST", "v1/faults", { fault: words, ...this.lasts() });
      return `Injected: ${done.fault ?? words}.`;
    });
  }

  /** @param {number | null} id null for all */
  heal(id) {
    return this.run("healing", async () => {
      const done = await this.ask("DELETE", id === null ? "v1/faults" : `v1/faults/${id}`);
      return `Healed: ${(done.healed ?? []).map((/** @type {{fault: string}} */ f) => f.fault).join("; ") || "no faults were active"}.`;
    });
  }

  /**
   * Asks first if it would cost a company its majority.
   * @param {string} what
   * @returns {Promise<boolean>}
   */
  agreed(what) {
    const costs = this.state?.nodes.find((n) => n.id === this.node)?.kill_costs;
    if (!costs) {
      return Promise.resolve(true);
    }
    const dialog = /** @type {HTMLDialogElement} */ (byId("confirm"));
    say(byId("confirm-title"), `${what}?`);
    say(byId("confirm-text"), `Without node ${this.node}, ${costs}.`);
    say(byId("confirm-yes"), what);
    dialog.returnValue = "";
    byId("confirm-yes").onclick = () => dialog.close("yes");
    byId("confirm-no").onclick = () => dialog.close("");
    dialog.showModal();
    byId("confirm-no").focus();
    return new Promise((resolve) => dialog.addEventListener("close", () => resolve(dialog.returnValue === "yes"), { once: true }));
  }
}
