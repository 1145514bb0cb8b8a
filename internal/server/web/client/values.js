// Checks the values that a page passes, before they become edits. An entry is a deeply frozen JSON copy, so the only way to change
// what a page shows is an edit, and every edit is sent. What a node would refuse or JSON would alter throws at the call.

import { asWritten, isRawJSON, isRawNumber, parseExactly, stringifyExactly, writtenMembers } from "./numbers.js";

/** @typedef {import("./document.js").Entry} Entry */

// The limits of package document. A Go test compares them.
export const maxEntries = 4096;
export const maxContentBytes = 977600;
export const maxIdBytes = 128;
export const maxDepth = 64;

/** @param {string} text */
function byteLength(text) {
  return new TextEncoder().encode(text).length;
}

/**
 * Whether a value can be the id of a document or an entry. Other strings may have unpaired surrogates; ids may not.
 * @param {unknown} id
 */
export function isId(id) {
  return typeof id === "string" && /^\P{Cs}+$/u.test(id) && byteLength(id) <= maxIdBytes;
}

/**
 * Copies a value as JSON.stringify would, but throws where that would drop or replace something. Members that are undefined stay
 * undefined, which `set` needs in order to remove them. A number that JavaScript would write differently becomes raw JSON.
 * @param {any} given
 * @param {string} path names the value in errors
 * @param {object[]} parents
 * @param {{values: number}} count of the values so far. It ends the walk early: shared references can expand exponentially
 * @returns {any}
 */
function copyJSON(given, path, parents, count) {
  if (++count.values > maxContentBytes / 2) {
    throw new RangeError(`the entry is larger than a document's limit of ${maxContentBytes} bytes`);
  }
  const value = typeof given?.toJSON === "function" ? given.toJSON() ?? NaN : given; // an invalid Date gives null
  if (value === null || ["string", "boolean"].includes(typeof value) || Number.isFinite(value) || isRawNumber(value)) {
    return value;
  }
  if (parents.includes(value)) {
    throw new TypeError(`cannot store ${path}: it contains itself`);
  }
  const type = isRawJSON(value) ? "raw JSON other than a number" : typeName(value);
  if (type !== "Array" && type !== "Object") {
    throw new TypeError(`cannot store ${path}: ${type === "Number" ? given : type} is not a JSON value; convert it first`);
  }
  if (parents.length >= maxDepth) {
    throw new RangeError(`cannot store ${path}: it is nested more than ${maxDepth} levels deep`);
  }
  const inside = [...parents, value];
  /** @type {(key: string, x: unknown, name: string) => any} */
  const copyMember = (key, x, name) => copyJSON(asWritten(value, key, x), path + name, inside, count);
  return type === "Array"
    ? Array.from(value, (x, i) => copyMember(String(i), x, `[${i}]`))
    : Object.fromEntries(Object.entries(value).map(([name, x]) => [name, x === undefined ? x : copyMember(name, x, `.${name}`)]));
}

/** @param {unknown} value */
export function typeName(value) {
  return Object.prototype.toString.call(value).slice(8, -1);
}

/**
 * Copies the members that a page passes for an entry.
 * @param {unknown} given
 * @returns {{[member: string]: any}}
 */
export function copyMembers(given) {
  const members = given && copyJSON(given, "entry", [], { values: 0 });
  if (typeName(members) !== "Object" || isRawJSON(members)) {
    throw new TypeError(`an entry must be an object such as {text: "milk"}, not ${typeName(given)}`);
  }
  return members;
}

/**
 * Makes an entry exactly as a node will return it.
 * @param {{[member: string]: any}} members
 * @param {string} _sig
 * @returns {Entry}
 */
export function makeEntry(members, _sig) {
  const { _id, _sig: _, ...body } = copyMembers(members);
  if (!isId(_id)) {
    throw new TypeError(`_id must be a well-formed string of 1 to ${maxIdBytes} bytes`);
  }
  return parseExactly(JSON.stringify({ _id, _sig, ...body }));
}

/** @type {WeakMap<Entry, number>} */
const sizes = new WeakMap();

/**
 * The bytes that a node counts for an entry: its id, sig and body, each after its length as a varint.
 * @param {Entry} entry
 */
function storedSize(entry) {
  if (!sizes.has(entry)) {
    const { _id, _sig, ...body } = writtenMembers(entry);
    const n = byteLength(stringifyExactly(body));
    sizes.set(entry, 3 + byteLength(_id + _sig) + (n > 2 ? n : 0) + Number(n >= 2 ** 7) + Number(n >= 2 ** 14));
  }
  return /** @type {number} */ (sizes.get(entry));
}

/**
 * Throws if a document has no room for an entry, which is new or replaces the one with its id.
 * @param {readonly Entry[]} entries
 * @param {Entry} entry
 */
export function checkRoom(entries, entry) {
  const others = entries.filter((e) => e._id !== entry._id);
  const size = others.reduce((sum, e) => sum + storedSize(e), storedSize(entry));
  const [had, limit, unit] = others.length >= maxEntries ? [others.length + 1, maxEntries, "entries"] : [size, maxContentBytes, "bytes"];
  if (had > limit) {
    throw new RangeError(`the document would have ${had} ${unit}, but the limit is ${limit}; use another document`);
  }
}

/**
 * Freezes a JSON value and everything in it. It does not recurse, because other programs may have stored very deep values.
 * @template T
 * @param {T} value
 */
export function deepFreeze(value) {
  const queue = [value];
  for (const x of queue) {
    if (x && typeof x === "object") {
      Object.values(Object.freeze(x)).forEach((member) => queue.push(member));
    }
  }
  return value;
}
