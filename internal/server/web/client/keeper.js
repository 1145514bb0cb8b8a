// Keeps copies where a reload and other tabs find them: in IndexedDB, or in this tab's memory where the browser has none.

import { blank, unsaved } from "./copy.js";
import { listNumbers, restoreNumbers } from "./numbers.js";

/** @typedef {import("./copy.js").Copy} Copy */

const store = "copies";

/** @param {Copy} copy */
function toRecord(copy) {
  return { ...copy, numbers: listNumbers(copy), unsaved: unsaved(copy).length ? 1 : undefined }; // the index omits undefined
}

/**
 * @param {Copy & {numbers?: import("./numbers.js").KeptNumber[]}} record
 * @returns {Copy}
 */
function fromRecord({ numbers, ...copy }) {
  if (!numbers) { // an earlier client.js has stored it, and may have rounded its numbers
    return { ...copy, stale: true };
  }
  restoreNumbers(numbers);
  return copy;
}

export class Keeper {
  /** The copies of this tab's documents, for the case that the browser keeps nothing, or no more. @type {Map<string, Copy>} */
  seen = new Map();

  /** @param {string} name of the database */
  constructor(name) {
    /** @type {Promise<IDBDatabase | null>} */
    this.database = new Promise((resolve) => {
      const none = () => resolve(null);
      try {
        const opening = indexedDB.open(name, 1);
        opening.onupgradeneeded = () => opening.result.createObjectStore(store, { keyPath: "name" }).createIndex("unsaved", "unsaved");
        opening.onerror = opening.onblocked = none;
        opening.onsuccess = () => resolve(opening.result);
      } catch {
        none();
      }
    });
  }

  /**
   * Changes a copy. No other tab changes it in between.
   * @param {string} name
   * @param {(copy: Copy) => Copy} [step] without it the copy is only read
   * @returns {Promise<Copy>}
   */
  async update(name, step) {
    const database = await this.database;
    /** @type {Copy} */
    let copy;
    try {
      copy = await new Promise((resolve, reject) => {
        const all = /** @type {IDBDatabase} */ (database).transaction(store, step ? "readwrite" : "readonly");
        const copies = all.objectStore(store);
        const reading = copies.get(name);
        /** @type {Copy} */
        let next;
        reading.onsuccess = () => {
          const old = reading.result ? fromRecord(reading.result) : blank(name);
          next = step ? step(old) : old;
          if (next !== old) {
            copies.put(toRecord(next));
          }
        };
        all.oncomplete = () => resolve(next);
        all.onabort = () => reject(all.error);
      });
    } catch { // there is no database, or it takes no more
      this.database = Promise.resolve(null);
      const old = this.seen.get(name) ?? blank(name);
      copy = step ? step(old) : old;
      this.seen.set(name, copy);
    }
    if (this.seen.has(name)) {
      this.seen.set(name, copy);
    }
    return copy;
  }

  /**
   * Says that this tab does not need a document any more.
   * @param {string} name
   */
  async drop(name) {
    if (await this.database) {
      this.seen.delete(name);
    }
  }

  /**
   * The copies with changes that the cluster does not have.
   * @returns {Promise<Copy[]>}
   */
  async unsaved() {
    const database = await this.database;
    return database ? new Promise((resolve) => {
      const reading = database.transaction(store).objectStore(store).index("unsaved").getAll();
      reading.onsuccess = () => resolve(reading.result.map(fromRecord));
      reading.onerror = () => resolve([]);
    }) : [...this.seen.values()].filter((copy) => unsaved(copy).length);
  }
}
