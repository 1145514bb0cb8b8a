// Elements and words. Text goes into the page as text, never as HTML: names and errors are strangers' words.

/** @typedef {{[name: string]: string | number | boolean | null | undefined | ((event: any) => void)}} Attributes */
/** @typedef {globalThis.Node | string | null | undefined | false} Child */

/**
 * The element of the page with this id.
 * @param {string} id
 * @returns {HTMLElement}
 */
export function byId(id) {
  const found = document.getElementById(id);
  if (!found) {
    throw new Error(`the page has no #${id}`);
  }
  return found;
}

/**
 * An HTML element. A function among the attributes hears the event of that name.
 * @template {keyof HTMLElementTagNameMap} T
 * @param {T} tag
 * @param {Attributes} [attributes]
 * @param {...Child} children
 * @returns {HTMLElementTagNameMap[T]}
 */
export function make(tag, attributes = {}, ...children) {
  return fill(document.createElement(tag), attributes, children);
}

/**
 * An SVG element.
 * @template {keyof SVGElementTagNameMap} T
 * @param {T} tag
 * @param {Attributes} [attributes]
 * @param {...Child} children
 * @returns {SVGElementTagNameMap[T]}
 */
export function svg(tag, attributes = {}, ...children) {
  return fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);
}

/**
 * @template {Element} E
 * @param {E} element
 * @param {Attributes} attributes
 * @param {Child[]} children
 * @returns {E}
 */
function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") {
      element.addEventListener(name, value);
    } else {
      attribute(element, name, value);
    }
  }
  element.append(.../** @type {(globalThis.Node | string)[]} */ (children.filter((c) => c !== null && c !== undefined && c !== false)));
  return element;
}

/**
 * Sets an attribute if it differs; null, undefined and false remove it.
 * @param {Element} element
 * @param {string} name
 * @param {string | number | boolean | null | undefined} value
 */
export function attribute(element, name, value) {
  if (value === null || value === undefined || value === false) {
    element.removeAttribute(name);
  } else if (element.getAttribute(name) !== String(value)) {
    element.setAttribute(name, value === true ? "" : String(value));
  }
}

/**
 * Sets the text of an element if it differs.
 * @param {Element} element
 * @param {string} text
 */
export function say(element, text) {
  if (element.textContent !== text) {
    element.textContent = text;
  }
}

/**
 * The cluster's sentences, with `commands` set apart.
 * @param {string} text
 * @returns {(HTMLElement | string)[]}
 */
export function prose(text) {
  return text.split(/`([^`]+)`/).map((part, i) => (i % 2 ? make("code", {}, part) : part));
}

/**
 * Keeps one element for each item, in the items' order, and draws only those whose item is another one than before.
 * @template T
 * @template {Element} E
 */
export class Rows {
  /** @type {Map<string | number, {element: E, item: T | undefined, extra: unknown}>} */
  rows = new Map();

  /**
   * @param {Element} parent
   * @param {(item: T) => E} create
   * @param {(element: E, item: T) => void} update
   */
  constructor(parent, create, update) {
    this.parent = parent;
    this.create = create;
    this.update = update;
  }

  /**
   * @param {T[]} items
   * @param {(item: T) => string | number} key
   * @param {unknown} [extra] what else the drawing depends on: another value draws all
   */
  show(items, key, extra) {
    const keys = new Set(items.map(key));
    for (const [old, row] of this.rows) {
      if (!keys.has(old)) {
        row.element.remove();
        this.rows.delete(old);
      }
    }
    /** @type {Element | null} */
    let next = this.parent.firstElementChild;
    for (const item of items) {
      let row = this.rows.get(key(item));
      if (!row) {
        row = { element: this.create(item), item: undefined, extra: undefined };
        this.rows.set(key(item), row);
      }
      if (row.item !== item || row.extra !== extra) {
        this.update(row.element, item);
        row.item = item;
        row.extra = extra;
      }
      if (row.element === next) {
        next = next.nextElementSibling;
      } else {
        this.parent.insertBefore(row.element, next);
      }
    }
  }
}

/**
 * A mark, drawn: the same in every font.
 * @param {string} name
 */
export function icon(name) {
  return svg("svg", { viewBox: "0 0 16 16", class: `icon ${name}`, "aria-hidden": "true" }, svg("path", { d: icons[name] ?? icons.unknown }));
}

/** @type {{[name: string]: string}} */
export const icons = {
  leads: "M8 1.2l2 4.6 5 .4-3.800 3.300 1.200 4.900L8 11.800l-4.400 2.600 1.200-4.900L1 6.200l5-.4z",
  owns: "M8 4a4 4 0 1 0 0 8 4 4 0 1 0 0-8z",
  away: "M4 2.600L8 6.600l4-4L13.400 4l-4 4 4 4-1.400 1.400-4-4-4 4L2.600 12l4-4-4-4z",
  asks: "M5 5.600a3 3 0 1 1 4.400 2.600c-.5.3-.6.5-.6 1.300H7.200c0-1.400.4-2 1.400-2.600A1.400 1.400 0 1 0 6.600 5.600zM7 11.200h2v2H7z",
  grants: "M2.600 8.600L4 7.200l2.600 2.600L12 4l1.500 1.400-6.900 7.200z",
  cut: "M2 7h4v2H2zM10 7h4v2h-4zM7 3h2v3H7zM7 10h2v3H7z",
  joins: "M7 3h2v4h4v2H9v4H7V9H3V7h4z",
  leaves: "M3 7h10v2H3z",
  behind: "M8 3a5 5 0 1 0 0 10A5 5 0 1 0 8 3zM8 5v6a3 3 0 0 1 0-6z",
  damaged: "M9.500 1L3 9h4l-1 6 7-8.500H9z",
  disputed: "M2 5h12v2H2zM2 9h12v2H2zM10 1.500l1.800.800L6 14.500l-1.800-.800z",
  paused: "M4.500 3h2.500v10H4.500zM9 3h2.500v10H9z",
  dead: "M4 2.600L8 6.600l4-4L13.400 4l-4 4 4 4-1.400 1.400-4-4-4 4L2.600 12l4-4-4-4z",
  silent: "M2 7h2.500v2H2zM6.750 7h2.500v2h-2.500zM11.500 7H14v2h-2.500z",
  starting: "M8 2a6 6 0 0 1 6 6h-2a4 4 0 0 0-4-4z",
  healthy: "M2.600 8.600L4 7.200l2.600 2.600L12 4l1.500 1.400-6.900 7.200z",
  degraded: "M7 2h2v8H7zM7 11.500h2v2H7z",
  unavailable: "M4 2.600L8 6.600l4-4L13.400 4l-4 4 4 4-1.400 1.400-4-4-4 4L2.600 12l4-4-4-4z",
  unknown: "M5 5.600a3 3 0 1 1 4.400 2.600c-.5.3-.6.5-.6 1.300H7.200c0-1.400.4-2 1.400-2.600A1.400 1.400 0 1 0 6.600 5.600zM7 11.200h2v2H7z",
};

/**
 * A company as its row and its leader call it: company 0 is the directory.
 * @param {number} id
 */
export function companyName(id) {
  return id === 0 ? "directory" : String(id);
}

/**
 * Formats a term, or a log index or version, as message.TermText and IndexText do: "7", or "1:2" in generation 1.
 * @param {number | string} value
 * @param {"term" | "index"} kind
 */
export function generation(value, kind) {
  const size = 1n << (kind === "term" ? 32n : 40n);
  const n = BigInt(value);
  return n < size ? String(n) : `${n / size}:${n % size}`;
}

/**
 * A number as people read it: 950, 18.2k, 3.1M.
 * @param {number} n
 */
export function rough(n) {
  for (const [size, unit] of /** @type {[number, string][]} */ ([[1e9, "G"], [1e6, "M"], [1e3, "k"]])) {
    if (n >= size * 0.9995) {
      return `${short(n / size)}${unit}`;
    }
  }
  return String(Math.round(n));
}

/**
 * Bytes: 212 MiB.
 * @param {number} n
 */
export function bytes(n) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  let unit = 0;
  while (n >= 1023.5 && unit < units.length - 1) {
    n /= 1024;
    unit++;
  }
  return `${unit === 0 ? n : short(n)} ${units[unit]}`;
}

/**
 * A length of time: 0.4 ms, 50 ms, 3 s, 4 min.
 * @param {number} ms
 */
export function span(ms) {
  if (ms < 999.5) {
    return `${short(ms)} ms`;
  }
  if (ms < 59_950) {
    return `${short(ms / 1000)} s`;
  }
  return ms < 3_570_000 ? `${Math.round(ms / 60_000)} min` : `${short(ms / 3_600_000)} h`;
}

/** @param {number} n */
function short(n) {
  return n >= 99.95 || Number.isInteger(n) ? String(Math.round(n)) : n.toFixed(1).replace(/\.0$/, "");
}

/**
 * A time of day, with milliseconds if they matter.
 * @param {number} ms
 * @param {boolean} [exact]
 */
export function clock(ms, exact = false) {
  const t = new Date(ms);
  const two = (/** @type {number} */ n) => String(n).padStart(2, "0");
  return `${two(t.getHours())}:${two(t.getMinutes())}:${two(t.getSeconds())}${exact ? `.${String(t.getMilliseconds()).padStart(3, "0")}` : ""}`;
}

/**
 * "1 node", "2 nodes".
 * @param {number} n
 * @param {string} one
 * @param {string} [more]
 */
export function count(n, one, more = `${one}s`) {
  return `${rough(n)} ${n === 1 ? one : more}`;
}
