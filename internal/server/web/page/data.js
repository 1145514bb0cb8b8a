// A read-only browser for key-value tables and document namespaces. They are not part of the picture, so it asks the node.

import { attribute, bytes, generation, make, prose, say } from "./dom.js";
import { Refusal } from "./stream.js";

/** @typedef {import("./state.js").State} State */
/** @typedef {{kind: "table" | "namespace", name: string}} Collection */

/** The number of keys per request, and the size of the largest value that is displayed. */
const dataLimits = { keys: 20, value: 64 << 10 };

export class DataBrowser {
  /** @type {number | undefined} the directory's log index when the names were last loaded */
  loaded;
  /** The time before which the names are not loaded again. */
  pausedUntil = 0;
  /** Counts the user's requests, so that a slow reply does not replace a newer one. */
  request = 0;
  listed = "";

  /**
   * @param {HTMLElement} home
   * @param {(path: string) => Promise<Response>} get
   */
  constructor(home, get) {
    this.get = get;
    this.names = make("div");
    this.keys = make("div", { class: "scroll" });
    this.value = make("div", { class: "found", role: "status" });
    home.append(this.names, this.keys, this.value);
  }

  /**
   * Loads the names whenever the directory, which stores them, has changed.
   * @param {State} state
   */
  async show(state) {
    const directory = state.companies.find((c) => c.id === 0);
    if (directory?.leader === undefined || directory.applied === this.loaded || performance.now() < this.pausedUntil) {
      if (!this.names.hasChildNodes() && directory?.leader === undefined) {
        say(this.names, "The list is unavailable while the directory has no leader.");
      }
      return;
    }
    this.pausedUntil = Infinity;
    try {
      const [{ tables }, { namespaces }] = await Promise.all(["v1/tables", "v1/namespaces"].map(async (path) => (await this.get(path)).json()));
      this.loaded = directory.applied;
      const names = (/** @type {{name: string}[]} */ all) => all.map((x) => x.name);
      // A namespace is a table with a pager, so it is in both lists.
      this.list(names(tables.filter((/** @type {{pager?: object}} */ t) => !t.pager)), names(namespaces));
    } catch (error) {
      this.listed = "";
      say(this.names, reason(error));
    }
    this.pausedUntil = performance.now() + 2000;
  }

  /** @param {...string[]} names of the tables and of the namespaces */
  list(...names) {
    if (JSON.stringify(names) === this.listed) {
      return; // redrawing would take the focus away
    }
    this.listed = JSON.stringify(names);
    const row = (/** @type {Collection["kind"]} */ kind, /** @type {string} */ title, /** @type {string[]} */ all, /** @type {string} */ hint) =>
      make("p", { class: "row" }, make("b", {}, title), ...all.map((name) => make("button", { type: "button", "aria-pressed": "false", click: (event) => this.choose(event.target, { kind, name }) }, name)),
        all.length === 0 && make("span", { class: "quiet" }, ...prose(hint)));
    this.names.replaceChildren(row("table", "Tables", names[0], "None yet; see `h kv` in the shell."), row("namespace", "Namespaces", names[1], "None yet; see `h ns` in the shell."));
  }

  /**
   * @param {Element} button
   * @param {Collection} of
   */
  choose(button, of) {
    this.names.querySelectorAll("button").forEach((b) => attribute(b, "aria-pressed", b === button ? "true" : "false"));
    this.keys.replaceChildren();
    return this.page(of, "");
  }

  /**
   * Shows one page of keys or documents.
   * @param {Collection} of
   * @param {string} from
   */
  page(of, from) {
    const isTable = of.kind === "table";
    const base = `v1/${isTable ? "tables" : "documents"}/${encodeURIComponent(of.name)}`;
    return this.load(`${base}?${new URLSearchParams({ limit: String(dataLimits.keys), ...(from && { from }) })}`, (reply) => {
      const found = JSON.parse(reply);
      /** @type {{key?: string, id?: string, version?: number, rev?: string, size: number}[]} */
      const all = found.keys ?? found.documents ?? [];
      const rows = all.map((x) => {
        const key = x.key ?? x.id ?? "";
        return make("tr", {}, make("th", { scope: "row" }, make("button", { type: "button", class: "base", click: () => this.read(`${base}/${encodeURIComponent(key)}`, `${of.name}/${key}`, x.size) }, key)),
          make("td", {}, generation(x.version ?? x.rev ?? 0, "index")), make("td", {}, bytes(x.size)));
      });
      const head = make("tr", {}, ...(isTable ? ["key", "version", "size"] : ["document", "revision", "size"]).map((h) => make("th", { scope: "col" }, h)));
      this.keys.replaceChildren(rows.length === 0 ? make("p", { class: "quiet" }, `The ${of.kind} ${of.name} is empty.`) : make("table", { class: "plain" }, make("thead", {}, head), make("tbody", {}, ...rows)),
        found.next ? make("button", { type: "button", click: () => this.page(of, found.next) }, "Next page") : "");
      say(this.value, "");
    });
  }

  /**
   * Shows one value or document.
   * @param {string} path
   * @param {string} name
   * @param {number} size
   */
  async read(path, name, size) {
    if (size > dataLimits.value) {
      this.request++;
      say(this.value, `${name} is too large to show here (${bytes(size)}); read it in the shell.`);
      return;
    }
    // The text is shown as it is: parsing it would round large integers.
    await this.load(path, (text) => this.value.replaceChildren(make("p", {}, make("b", {}, name)), make("pre", { tabindex: 0, "aria-label": "Value" }, text)));
  }

  /**
   * @param {string} path
   * @param {(text: string) => void} show
   */
  async load(path, show) {
    const request = ++this.request;
    try {
      const text = await (await this.get(path)).text();
      if (request === this.request) {
        show(text);
      }
    } catch (error) {
      if (request === this.request) {
        say(this.value, reason(error));
      }
    }
  }
}

/**
 * Why data could not be read. Unlike the picture, data comes through the node's own links, which a partition may have cut.
 * @param {unknown} error
 */
export function reason(error) {
  if (error instanceof Refusal && error.status >= 503) {
    return `The node that serves this page cannot read this: ${error.message}`;
  }
  return error instanceof Error ? error.message : String(error);
}
