// Documents of a dmalloc cluster in a page: everybody sees each edit at once, and who is offline goes on.
//
//   import { open } from "/client.js";
//   const list = await open("todo/groceries");
//   list.onchange = () => draw(list.entries);
//   list.add({ text: "milk" });

import { idOf, parseOptions } from "./arguments.js";
import { about, addSender, blank, discard, edit, refusal, shown, unsaved } from "./copy.js";
import { behindAll, replay } from "./document.js";
import { draw, Link, space } from "./link.js";
import { writtenMembers } from "./numbers.js";
import { checkRoom, copyMembers, deepFreeze, isId, makeEntry, maxIdBytes } from "./values.js";

/** @typedef {import("./copy.js").Copy} Copy */
/** @typedef {import("./copy.js").Loss} Loss */
/** @typedef {import("./document.js").Change} Change */
/** @typedef {import("./document.js").Entry} Entry */
/** An index, or the entry before which another one goes, or that entry's id. @typedef {number | string | Entry | null} Position */

/** @type {Map<string, Link>} */
const links = new Map();
/** Whether the browser was asked to keep what is not sent yet. */
let asked = false;
const kinds = /** @type {const} */ (["change", "state", "lost"]);
/** Text that may be an index, as the DOM returns it. A longer number is past the end of every document. */
const numeric = /^-?\d[\d.]{0,3}$/;

/**
 * Opens a document, which is made by its first entry. A copy from an earlier visit is there at once, and without a connection.
 * @param {string} name NAMESPACE/ID
 * @param {{nodes?: string | URL | (string | URL)[], token?: string | null}} [options] nodes: addresses such as "https://n0.example:8000", if the page is not
 *   from a node; the others of the cluster are found by themselves
 * @returns {Promise<List>}
 */
export async function open(name, options) {
  // All documents of a page share one stream, which a node refuses if a single name is invalid.
  if (typeof name !== "string" || !isId(/^[a-z][\w-]{0,63}\/(?!\.\.?$)([^/]+)$/i.exec(name)?.[1])) {
    throw new TypeError(`${JSON.stringify(name)} is not a valid document name; use NAMESPACE/ID, such as todo/groceries, with an ID of up to ${maxIdBytes} bytes`);
  }
  const [all, token] = parseOptions(options ?? {});
  const key = JSON.stringify([all, token]);
  const link = links.get(key) ?? new Link(all, token);
  links.set(key, link);
  return new List(name, link).begin();
}

/** A document as this page shows it, with everything that was done to it here. */
class List extends EventTarget {
  /** The entries in their order: `{_id, …}`, deeply frozen. An entry that has not changed is the same object as before. @type {readonly Entry[]} */
  entries = Object.freeze([]);
  /** @type {((event: Event) => void) | null} */
  onchange = null;
  /** Hears of `state`, `error` and `unsaved`. @type {((event: Event) => void) | null} */
  onstate = null;
  /** Hears of `lost`. @type {((event: Event) => void) | null} */
  onlost = null;

  #link;
  #copy;
  #view;
  /** @type {Change[]} edits that are not kept yet */
  #mine = [];
  #keeping = false;
  /** The ids seen so far that look like an index. They remain ids after their entries are removed. @type {Set<string>} */
  #numericIds = new Set();
  /** What was told last. @type {{change: readonly Entry[], state: string, lost: number} | undefined} */
  #told;
  #due = false;
  #listener = { hear: (/** @type {Copy} */ copy) => this.#hear(copy), tell: () => this.#tell() };
  #release = () => {};
  #ready = () => {};

  /**
   * @param {string} name
   * @param {Link} link
   */
  constructor(name, link) {
    super();
    this.name = name;
    this.#link = link;
    this.#copy = blank(name);
    this.#view = this.#copy.doc;
    for (const kind of kinds) { // as listeners, so that a handler that throws does not suppress the other events
      this.addEventListener(kind, (event) => this[`on${kind}`]?.(event));
    }
  }

  /** The ids of the entries with edits that the cluster does not have yet. */
  get unsaved() {
    return [...new Set([...unsaved(this.#copy), ...this.#mine].map(about))];
  }

  /** What edits have cost: see Loss in copy.js. It stays, also when the page is loaded again, until `dismiss()`. */
  get lost() {
    return this.#copy.lost;
  }

  /** Why the cluster does not take the edits, or does not show the document. */
  get error() {
    const { error, barred, tag } = this.#link;
    return error || barred[space(this.name)] || barred[this.name] || refusal(this.#copy, tag);
  }

  /** @returns {"saved" | "saving" | "offline" | "refused"} */
  get state() {
    return this.error ? "refused" : !this.#link.online ? "offline" : this.unsaved.length ? "saving" : "saved";
  }

  /** Resolves when there is something to show, or nobody to ask. */
  async begin() {
    const ready = new Promise((resolve) => (this.#ready = () => resolve(undefined)));
    this.#release = await this.#link.join(this.name, this.#listener);
    await ready;
    this.#told = this.#now();
    return this;
  }

  /** @param {string | Entry} which */
  get(which) {
    const id = (which ?? "") === "" ? "" : idOf(which); // a page may ask for its selection while it has none
    return this.entries.find((e) => e._id === id);
  }

  /**
   * Adds an entry. Like `set` and `put`, it throws if a value cannot be stored, and then changes nothing.
   * @param {object} members with an `_id`, if it shall have a certain one
   * @param {Position} [at] without it, the end
   * @returns {string} its id
   */
  add(members, at) {
    const { _id = draw(), ...body } = copyMembers(members);
    const entry = makeEntry({ _id, ...body }, draw());
    checkRoom(this.entries, entry);
    const [index, ...after] = place(this.entries, this.#position(at));
    this.#do(["+", index, entry, ...after]);
    return entry._id;
  }

  /**
   * Changes members of an entry, and leaves the others; undefined takes one away.
   * @param {string | Entry} which its id; or the entry as the user saw it, so that `lost` tells what others wrote since
   * @param {object} members
   * @returns {boolean} whether the entry is there
   */
  set(which, members) {
    const id = idOf(which);
    const changed = copyMembers(members);
    if ((changed._id ?? id) !== id) {
      throw new TypeError("set cannot change an _id; use add and remove");
    }
    const old = this.get(id);
    if (old) {
      this.#change(old, { ...writtenMembers(old), ...changed, _id: id }, which);
    }
    return Boolean(old);
  }

  /**
   * Puts a whole entry in the place of the one with its id, or at the end if there is none. This brings back what was lost, too.
   * @param {{_id: string}} entry
   */
  put(entry) {
    const members = copyMembers(entry);
    const old = this.get(members._id);
    if (old) {
      this.#change(old, members);
    } else {
      this.add(members);
    }
  }

  /**
   * @param {Entry} old
   * @param {object} members
   * @param {string | Entry} [seen]
   */
  #change(old, members, seen) {
    const entry = makeEntry(members, draw());
    if (!sameJSON({ ...entry, _sig: old._sig }, old)) {
      checkRoom(this.entries, entry);
      this.#do(["M", entry, seenSig(seen, old)]);
    }
  }

  /** @param {string | Entry} which as for set */
  remove(which) {
    const old = this.get(idOf(which));
    if (old) {
      this.#do(["-", old._id, seenSig(which, old)]);
    }
  }

  /**
   * @param {string | Entry} which
   * @param {Position} [at] as for add
   */
  move(which, at) {
    const id = idOf(which);
    const to = this.#position(at);
    if (this.get(id) && to !== id) {
      const [index, ...after] = place(this.entries.filter((e) => e._id !== id), to);
      this.#do([">", index, id, ...after]);
    }
  }

  /**
   * Checks a position, and returns it as an index or an id.
   * @param {Position} [at]
   */
  #position(at) {
    at ??= Infinity;
    if (typeof at !== "number" && (typeof at !== "string" || !numeric.test(at) || this.#numericIds.has(at))) {
      return idOf(at);
    }
    const index = Number(at);
    if (index < 0 || index !== Math.floor(index)) {
      throw new RangeError(`an index must be a non-negative integer, not ${at}`);
    }
    return index;
  }

  /**
   * Forgets what was lost.
   * @param {Loss} [one] without it, all
   */
  dismiss(one) {
    const text = JSON.stringify(one);
    this.#link.update(this.name, (copy) => ({ ...copy, lost: copy.lost.filter((l) => one && JSON.stringify(l) !== text) }));
  }

  /** Gives up all edits that the cluster does not have, such as refused ones. */
  discard() {
    this.#link.update(this.name, discard);
  }

  /** Hears no more. What is not saved yet will be. */
  close() {
    this.#release();
  }

  /** @param {Change} change */
  #do(change) {
    this.#mine.push(change);
    this.#show(replay(this.#view, [change]));
    this.#keep();
  }

  /** Keeps the edits, those that come meanwhile together. */
  async #keep() {
    if (!this.#keeping) {
      this.#keeping = true;
      while (this.#mine.length) {
        const mine = [...this.#mine];
        await this.#link.update(this.name, (copy) => edit(addSender(copy, this.#link.tag), mine, Date.now()), () => this.#mine.splice(0, mine.length));
      }
      this.#keeping = false;
    }
  }

  /** @param {Copy} copy */
  #hear(copy) {
    this.#copy = copy;
    this.#show(replay(shown(copy), this.#mine));
    if (copy.rev || unsaved(copy).length) {
      this.#ready();
    }
  }

  /** @param {import("./document.js").Document} view */
  #show(view) {
    const before = this.entries;
    /** @type {Map<string, Entry> | undefined} */
    let old;
    const entries = view.entries.map((e, i) => {
      let was = before[i];
      if (was?._id !== e._id) {
        if (numeric.test(e._id)) {
          this.#numericIds.add(e._id);
        }
        old ??= new Map(before.map((x) => [x._id, x]));
        was = /** @type {Entry} */ (old.get(e._id));
      }
      return was === e || (was?._sig === e._sig && sameJSON(was, e)) ? was : deepFreeze(e); // other programs may reuse a sig
    });
    this.#view = { ...view, entries };
    if (entries.length !== before.length || entries.some((e, i) => e !== before[i])) {
      this.entries = Object.freeze(entries);
    }
    this.#tell();
  }

  /** What events tell. */
  #now() {
    return { change: this.entries, state: `${this.state} ${this.error} ${this.unsaved}`, lost: this.lost.length };
  }

  /** Has events say what is new, once for all that happens together. */
  #tell() {
    if (this.error || !this.#link.online) {
      this.#ready();
    }
    if (this.#due) {
      return;
    }
    this.#due = true;
    queueMicrotask(() => {
      this.#due = false;
      if (!this.#told) {
        return;
      }
      const before = this.#told;
      const now = (this.#told = this.#now());
      for (const kind of kinds) {
        if (now[kind] !== before[kind]) {
          this.dispatchEvent(new Event(kind));
        }
      }
      if (this.state === "offline" && this.unsaved.length && !asked) {
        asked = true;
        globalThis.navigator?.storage?.persist?.(); // or the browser may throw the edits away when it needs room
      }
    });
  }
}

/**
 * @param {object} a
 * @param {object} b
 */
function sameJSON(a, b) {
  return JSON.stringify(a) === JSON.stringify(b);
}

/**
 * The version of an entry that the user saw: that of the entry which the page passed, or else the current one.
 * @param {any} which an entry or its id
 * @param {Entry} current
 * @returns {string}
 */
function seenSig(which, current) {
  return isId(which?._sig) ? which._sig : current._sig;
}

/**
 * A place among entries: its index, and the id of the entry before it. The end has none: what others add there stays before it.
 * @param {readonly Entry[]} entries
 * @param {number | string} at
 * @returns {[number, (string | null)?]}
 */
function place(entries, at) {
  const i = typeof at === "number" ? at : entries.findIndex((e) => e._id === at);
  return entries[i] ? [i, i ? entries[i - 1]._id : null] : [behindAll];
}
