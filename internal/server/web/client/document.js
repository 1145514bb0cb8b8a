// What documents are, how two of them differ, and what changes make of one: the functions of dmalloc's package document, and
// the same results. Nothing here changes what it is handed.

/** @typedef {{_id: string, _sig: string, [member: string]: any}} Entry */
/**
 * A change, with a note of what its writer saw at the end: the sig or link that was there, or the id of the entry before, null at
 * the beginning.
 * @typedef {["+", number, Entry, (string | null)?] | ["-", string, string?] | ["M", Entry, string?] | [">", number, string, (string | null)?]
 *   | ["HEAD_M" | "NEXT_M", string | null, string?]} Change
 */
/**
 * @typedef {object} Document
 * @property {string} _id
 * @property {string | null} [_head]
 * @property {string | null} [_next]
 * @property {string | null} [_prev]
 * @property {string} [_type] hash: the order of entries means nothing
 * @property {string} [_hash]
 * @property {Entry[]} entries
 * @property {Change[]} [__changes] that the cluster may not have
 * @property {string} [__changes_id]
 * @property {Document} [__base] with changes that are under way
 */

const table = Uint32Array.from({ length: 256 }, (_, n) => {
  for (let bit = 0; bit < 8; bit++) {
    n = n & 1 ? (n >>> 1) ^ 0xedb88320 : n >>> 1;
  }
  return n;
});

/**
 * CRC-32 of the low bytes of a text's characters.
 * @param {number} sum of what comes before
 * @param {string | null | undefined} text
 */
export function crc(sum, text) {
  sum = ~sum;
  for (let i = 0; i < (text?.length ?? 0); i++) {
    sum = table[(sum ^ /** @type {string} */ (text).charCodeAt(i)) & 255] ^ (sum >>> 8);
  }
  return ~sum >>> 0;
}

/**
 * Equal documents have equal hashes.
 * @param {Document} d
 */
export function hash(d) {
  const sum = [d._head, d._next, d._id].reduce(crc, 0);
  return String(d._type === "hash"
    ? crc(sum, String(d.entries.reduce((all, e) => all + crc(0, e._sig), 0)))
    : d.entries.reduce((all, e) => crc(all, e._sig), sum));
}

/**
 * Does one change to a document that nobody else has.
 * @param {Document} d
 * @param {Change} change
 * @returns {number} where its entry stands or stood, -1 if nothing was done
 */
function step(d, change) {
  const [kind, a, b, after] = /** @type {any[]} */ (change);
  if (kind === "HEAD_M" || kind === "NEXT_M") {
    d[kind === "HEAD_M" ? "_head" : "_next"] = a;
    return -1;
  }
  const { entries } = d;
  const find = (/** @type {string} */ id) => entries.findIndex((e) => e._id === id);
  const id = kind === "M" ? a._id : kind === "+" ? b._id : kind === ">" ? b : a;
  const at = find(id);
  const isNew = kind === "+";
  if (at < 0 !== isNew) {
    return -1;
  }
  if (kind === "M") {
    entries[at] = a;
    return at;
  }
  const entry = isNew ? b : entries.splice(at, 1)[0];
  if (kind === "-") {
    return at;
  }
  let to = after ? find(after) + 1 : 0;
  if (d._type === "hash") {
    to = entries.filter((e) => e._id < id).length;
  } else if (after === undefined || (after && !to)) {
    to = a;
  }
  entries.splice(to, 0, entry);
  return Math.min(to, entries.length - 1);
}

/**
 * A document that step may change.
 * @param {Document & {__index?: object}} d
 * @returns {Document}
 */
function draft({ _hash, __index, ...d }) {
  return { ...d, entries: [...d.entries] };
}

/**
 * The document that changes make. What cannot be done is left out.
 * @param {Document} d
 * @param {Change[]} changes
 */
export function replay(d, changes) {
  const next = draft(d);
  for (const c of changes) {
    step(next, c);
  }
  return next;
}

export const behindAll = 2 ** 31 - 1; // a place behind all entries, however many there are

/**
 * The changes with notes of what their writer saw, so that they mean the same on a document that others have changed. What was put
 * at the end goes to the end. Notes that are there stay.
 * @param {Change[]} changes
 * @param {Document} on the document on which they were made
 * @returns {Change[]}
 */
export function annotate(changes, on) {
  const d = draft(on);
  return changes.map((c) => {
    const [kind, a, b] = /** @type {any[]} */ (c);
    const places = kind === "+" || kind === ">";
    const was = kind === "HEAD_M" ? d._head : kind === "NEXT_M" ? d._next : d.entries.find((e) => e._id === (a?._id ?? a))?._sig;
    const at = step(d, c);
    if (c.length > (places ? 3 : 2) || (places ? at < 0 || d._type === "hash" : !was)) {
      return c;
    }
    return /** @type {any} */ (!places ? [...c, was] : at === d.entries.length - 1 ? [kind, behindAll, b] : [...c, d.entries[at - 1]?._id ?? null]);
  });
}

/**
 * What makes one document of another.
 * @param {Document} from
 * @param {Document} to
 * @returns {Change[]}
 */
export function diff(from, to) {
  /** @type {Change[]} */
  const changes = [];
  const [old, now] = [from, to].map((d) => new Map(d.entries.map((e) => [e._id, e])));
  if ((from._head || null) !== (to._head || null)) {
    changes.push(["HEAD_M", to._head || null]);
  }
  if ((from._next || null) !== (to._next || null)) {
    changes.push(["NEXT_M", to._next || null]);
  }
  const stay = from.entries.filter((e) => now.has(e._id));
  for (const { _id } of from.entries) {
    if (!now.has(_id)) {
      changes.push(["-", _id]);
    }
  }
  for (const e of stay) {
    const is = /** @type {Entry} */ (now.get(e._id));
    if (is._sig !== e._sig) {
      changes.push(["M", is]);
    }
  }
  if (from._type !== "hash") {
    const ids = to.entries.filter((e) => old.has(e._id)).map((e) => e._id);
    const places = new Map(ids.map((id, i) => [id, i]));
    const order = stay.map((e) => /** @type {number} */ (places.get(e._id)));
    for (const i of moves(order)) {
      changes.push([">", i, ids[i]]);
    }
  }
  to.entries.forEach((e, i) => {
    if (!old.has(e._id)) {
      changes.push(["+", i, e]);
    }
  });
  return changes;
}

/**
 * Sorts the numbers from 0 on: the one that is furthest from its place goes there, the first of several. If that takes long, they
 * go to their places from the first on, which always ends.
 * @param {number[]} order
 */
function moves(order) {
  const moved = [];
  for (;;) {
    let far = 0;
    let at = 0;
    order.forEach((x, i) => {
      if (Math.abs(x - i) > far) {
        far = Math.abs(x - i);
        at = i;
      }
    });
    if (!far) {
      return moved;
    }
    if (moved.length >= 8 * order.length) {
      at = order.indexOf(order.findIndex((x, i) => x !== i));
    }
    const [x] = order.splice(at, 1);
    order.splice(x, 0, x);
    moved.push(x);
  }
}

/**
 * newer, with the changes that make it of what the cluster has: older, or what older was made of.
 * @param {Document} older
 * @param {Document} newer
 * @param {string} id that nothing else has
 * @returns {Document}
 */
export function commit(older, { __base, ...newer }, id) {
  const base = older.__changes && (older.__base ?? older);
  return { ...newer, __changes: diff(base ?? older, newer), __changes_id: id, ...(base && { __base: base }) };
}

/**
 * older, which comes from the cluster, with the changes that newer has beyond it.
 * @param {Document} newer
 * @param {Document} older
 * @param {string} id that nothing else has
 * @returns {Document}
 */
export function rebase({ __changes, __changes_id, __base }, older, id) {
  if (!__changes) {
    return older;
  }
  if (!__base) {
    return { ...replay(older, __changes), __changes, __changes_id };
  }
  const base = rebase({ ...__base, __base: undefined }, older, id);
  const next = replay(base, __changes);
  return { ...next, __changes: diff(base, next), __changes_id: id, __base: base };
}

/**
 * The document without the changes that the cluster has acknowledged. This comes before rebase.
 * @param {Document} d
 * @param {string} id
 * @returns {Document}
 */
export function synced(d, id) {
  const { __changes, __changes_id, __base, ...rest } = d;
  if ((__base ?? d).__changes_id !== id) {
    return d;
  }
  return __base ? { ...rest, __changes, __changes_id } : rest;
}
