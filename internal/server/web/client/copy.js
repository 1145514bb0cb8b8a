// A copy of a document: what the cluster has, and what it does not have yet. Everything here is a function of its arguments,
// and changes none of them; the values are JSON.
//
//   edit ──▶ next ──take──▶ sent ──answered, heard──▶ doc        what is shown: doc, then sent, then next
//
// One set of changes is under way at a time. It is repeated as it is until a node has answered it, for a node knows it by its id
// and does it once. So a copy may be taken up by another tab, or after a crash, at any moment.

import { hash, replay } from "./document.js";

/** @typedef {import("./document.js").Document} Document */
/** @typedef {import("./document.js").Entry} Entry */
/** @typedef {import("./document.js").Change} Change */
/**
 * What an edit has cost somebody: `met`, the entry had been changed by another, and is now replaced or removed; `dropped`, the
 * edit had no effect; `gone`, the whole document was removed; `rejected`, a custom pager refused the edit for a `reason`. The
 * entries are as they were.
 * @typedef {{why: "met" | "dropped" | "gone" | "rejected", entries: Entry[], reason?: string}} Loss
 */
/**
 * A set of changes under way. `at`: the version that has it, as the answer says. `in`: doc has it.
 * @typedef {{id: string, rev: string, changes: Change[], at?: string, hash?: string, in?: boolean}} Sent
 */
/**
 * @typedef {object} Copy
 * @property {string} name
 * @property {string} rev of doc; "0": there is no document; "": nobody has asked yet
 * @property {Document} doc as the cluster has it
 * @property {Sent} [sent]
 * @property {Change[]} next
 * @property {number} [since] when the first of those was made
 * @property {number} [singly] how many of those are sent one at a time, because a pager has rejected them together
 * @property {Loss[]} lost what nobody has dismissed yet
 * @property {string} [refused] why the cluster does not take what was sent
 * @property {{[tag: number]: string}} [senders] the tokens that may send the unsaved edits, each with its refusal or "". Copies
 *   that an earlier client.js stored have none, and any token may send their edits
 * @property {string} [cluster] whose document it is
 * @property {boolean} [stale] a change was missed: the whole document is needed
 * @property {string} [removed] the version at which the document was gone, for nodes that know less
 * @property {Done[]} [done] what was acknowledged lately
 * @property {[string, string]} [fell] the versions between these are lost: the leader of a live document has died
 */
/** An edit that made version `at`. @typedef {{id: string, at: string, when: number, changes: Change[]}} Done */
/** @typedef {{rev: string, hash: string, met?: {change: Change, entry?: Entry, refused?: boolean}[], dropped?: Change[]}} Answer */
/** @typedef {{name: string, rev?: string, hash?: string, from?: string, fresh?: boolean, edits?: string[], changes?: Change[], document?: Document}} News */

const mostChanges = 1024; // that a node takes at once
const mostText = 250_000; // characters of them, if it is more than one
const mostLost = 100; // that are remembered
const mostDone = 64; // acknowledged edits that are remembered,
const doneLong = 120_000; // for so many milliseconds: the cluster tells for a minute what was lost
const longAgo = 24 * 60 * 60 * 1000; // milliseconds after which others' changes are worth more than what was not sent

/**
 * @param {string} name
 * @returns {Copy}
 */
export function blank(name) {
  return { name, rev: "", doc: { _id: name.slice(name.indexOf("/") + 1), _head: null, _next: null, entries: [] }, next: [], lost: [] };
}

/**
 * The document with everything that was done to it here.
 * @param {Copy} copy
 */
export function shown({ doc, sent, next }) {
  return replay(sent && !sent.in ? replay(doc, sent.changes) : doc, next);
}

/** @param {Copy} copy */
export function unsaved({ sent, next }) {
  return [...(sent && !sent.at ? sent.changes : []), ...next];
}

/**
 * The id of the entry that a change is about.
 * @param {Change} change
 * @returns {string}
 */
export function about([kind, a, b]) {
  const e = /** @type {any} */ (kind === "+" || kind === ">" ? b : a);
  return e?._id ?? e;
}

/**
 * The entry that a change brings.
 * @param {Change} change
 * @returns {Entry[]}
 */
function content([kind, a, b]) {
  return /** @type {Entry[]} */ (kind === "M" ? [a] : kind === "+" ? [b] : []);
}

/**
 * Adds changes. One entry that is changed again and again is one change, which remembers what its writer saw first.
 * @param {Copy} copy
 * @param {Change[]} changes
 * @param {number} [now] milliseconds
 * @returns {Copy}
 */
export function edit(copy, changes, now = 0) {
  const { refused, ...rest } = copy; // it is tried again
  const next = [...copy.next];
  for (const c of changes) {
    const i = next.findLastIndex((x) => x[0] !== ">" && about(x) === about(c));
    const old = next[i];
    if (c[0] === "M" && old?.[0] === "M") {
      next[i] = ["M", c[1], old[2]];
    } else if (c[0] === "M" && old?.[0] === "+" && !isTaken(copy, next.slice(0, i), about(c))) {
      next[i] = /** @type {any} */ (old.with(2, c[1]));
    } else {
      next.push(c);
    }
  }
  return { ...rest, next, since: copy.next.length ? copy.since : now };
}

/**
 * Whether an entry with this id may exist already. A node drops an insertion of such an id, and with it all that was merged into it.
 * @param {Copy} copy
 * @param {Change[]} earlier changes that are not sent yet
 * @param {string} id
 */
function isTaken({ doc, sent }, earlier, id) {
  return doc.entries.some((e) => e._id === id) || [...(sent?.changes ?? []), ...earlier].some((c) => about(c) === id);
}

/**
 * Lets a token send the unsaved edits. If there are none, it becomes the only token that may send the next ones.
 * @param {Copy} copy
 * @param {number} tag of the token
 * @returns {Copy}
 */
export function addSender(copy, tag) {
  return { ...copy, senders: { [tag]: "", ...(unsaved(copy).length ? copy.senders : {}) } };
}

/**
 * @param {Copy} copy
 * @param {number} tag of a token
 */
export function maySend({ senders }, tag) {
  return !senders || tag in senders;
}

/**
 * Why the cluster does not take the edits from a token, or "".
 * @param {Copy} copy
 * @param {number} tag of the token
 */
export function refusal({ refused, senders }, tag) {
  return (refused && (senders ? senders[tag] : refused)) ?? "";
}

/**
 * Puts the next changes under way, if none are.
 * @param {Copy} copy
 * @param {string} id that nothing else has
 * @param {number} [now]
 * @returns {Copy}
 */
export function take(copy, id, now = 0) {
  if (copy.sent || !copy.next.length) {
    return copy;
  }
  let n = 0;
  for (let size = 0; n < copy.next.length && n < mostChanges; n++) {
    size += JSON.stringify(copy.next[n]).length;
    if (n && (size > mostText || copy.singly)) {
      break;
    }
  }
  const rev = now - (copy.since ?? now) > longAgo ? "1" : copy.rev || "0"; // made on so old a version, they replace nothing newer
  return { ...copy, sent: { id, rev, changes: copy.next.slice(0, n) }, next: copy.next.slice(n), ...(copy.singly && { singly: copy.singly - 1 }) };
}

/**
 * A node has done what was sent, this time or before.
 * @param {Copy} copy
 * @param {string} id
 * @param {Answer} answer
 * @param {number} [when]
 * @returns {Copy}
 */
export function answered(copy, id, { rev, hash: now, met = [], dropped = [] }, when = 0) {
  if (copy.sent?.id !== id || (newer(copy.rev, rev) && !copy.sent.in)) { // what made so old a version may be lost since: it is asked again
    return copy;
  }
  /** @type {Loss[]} */
  const lost = [...copy.lost];
  for (const { change, entry, refused: mine } of met) { // a change that may be a repetition was not done
    const entries = mine ? content(change) : entry ? [entry] : [];
    lost.push({ why: mine ? "dropped" : "met", entries });
  }
  lost.push(...dropped.map((change) => ({ why: /** @type {const} */ ("dropped"), entries: content(change) })));
  const { refused: _, ...rest } = copy;
  const next = { ...rest, lost: lost.filter((l) => l.entries.length).slice(-mostLost), sent: { ...copy.sent, at: rev, hash: now } };
  next.done = [...(copy.done ?? []).filter((d) => d.id !== id && when - d.when < doneLong), { id, at: rev, when, changes: copy.sent.changes }].slice(-mostDone);
  const guess = replay(copy.doc, copy.sent.changes);
  if (!copy.sent.in && newer(rev, copy.rev) && hash(guess) === now) { // nobody else has changed anything
    next.doc = guess;
    next.rev = rev;
  }
  return settle(next);
}

/**
 * A node does not take what was sent. It stays, unless a pager has rejected it, or the document is gone: then it begins a new one.
 * @param {Copy} copy
 * @param {string} id
 * @param {string} code
 * @param {string} text
 * @param {number} [tag] of the token that was refused
 * @returns {Copy}
 */
export function refuse(copy, id, code, text, tag = 0) {
  if (copy.sent?.id !== id) {
    return copy;
  }
  if (code === "rejected") {
    return rollBack(copy, copy.sent.changes, text);
  }
  if (code !== "missing" || copy.sent.rev === "0") {
    return { ...copy, refused: text, senders: copy.senders && { ...copy.senders, [tag]: text } };
  }
  // An answer may be older than the document that is there again: where the two differ, the next event decides.
  return copy.sent.in ? copy : { ...copy, sent: { ...copy.sent, rev: "0" } };
}

/**
 * Undoes an edit that a pager has rejected. Several changes only happen to travel together, so each gets a verdict of its own.
 * @param {Copy} copy
 * @param {Change[]} changes those that were sent
 * @param {string} reason
 * @returns {Copy}
 */
function rollBack(copy, changes, reason) {
  const { sent, refused, ...rest } = copy;
  if (changes.length > 1) {
    return { ...rest, next: [...changes, ...copy.next], singly: changes.length };
  }
  /** @type {Loss} */
  const loss = { why: "rejected", entries: changes.flatMap(content), reason };
  return { ...rest, lost: [...copy.lost, loss].slice(-mostLost) };
}

/**
 * An event of the stream. What is older than the copy says nothing.
 * @param {Copy} copy
 * @param {string} kind
 * @param {News} news
 * @returns {Copy}
 */
export function heard(copy, kind, { rev = "0", hash: now, from = "0", fresh = true, edits = [], changes = [], document }) {
  if (kind === "gone") {
    return rev !== "0" && (newer(copy.rev, rev) || newer(copy.sent?.at ?? "", rev)) ? copy : { ...gone(copy), removed: rev };
  }
  if (kind === "fell_back") {
    const [first, last] = copy.fell ?? [from, rev];
    return { ...copy, fell: [newer(first, from) ? from : first, newer(last, rev) ? last : rev], stale: true };
  }
  const known = copy.removed && newer(copy.removed, copy.rev) ? copy.removed : copy.rev;
  if (newer(known, rev) || !(document || (kind === "changes" && !copy.stale)) || (copy.fell && !fresh)) {
    return copy;
  }
  if (rev === copy.rev && !copy.sent && !copy.stale) {
    return copy;
  }
  let doc = document;
  if (!doc) {
    doc = rev === copy.rev ? copy.doc : replay(copy.doc, changes);
    if (hash(doc) !== now) {
      return { ...copy, stale: true };
    }
  }
  const { stale, fell, removed, sent, ...rest } = copy;
  const next = settle({ ...rest, doc, rev, ...(sent && { sent: { ...sent, in: (!fell && sent.in) || edits.includes(sent.id) } }) });
  return fell ? redone(next, fell, edits) : next;
}

/**
 * Has edits be made again that were acknowledged and are lost. They replace nothing that others have made since.
 * @param {Copy} copy
 * @param {[string, string]} fell
 * @param {string[]} edits that the document has
 * @returns {Copy}
 */
function redone(copy, [from, to], edits) {
  const { next, sent, ...rest } = copy;
  const done = (copy.done ?? []).map((d) => (edits.includes(d.id) ? { ...d, at: copy.rev } : d));
  const lost = done.filter((d) => newer(d.at, from) && newer(to, d.at));
  if (!lost.length) {
    return { ...copy, done };
  }
  const again = edit({ ...rest, next: [] }, [...lost.flatMap((d) => d.changes), ...next]);
  return { ...again, done: done.filter((d) => !lost.includes(d)), ...(sent && !lost.some((d) => d.id === sent.id) && { sent }), since: 1 };
}

/**
 * Gives up what the cluster does not have.
 * @param {Copy} copy
 * @returns {Copy}
 */
export function discard(copy) {
  const { sent, refused, singly, ...rest } = copy;
  return { ...rest, next: [] };
}

/**
 * The document is not there any more, or this is another cluster. What was not sent yet begins a new document.
 * @param {Copy} copy
 * @returns {Copy}
 */
export function gone(copy) {
  const { name, cluster, next, since, sent, senders, lost, doc } = copy;
  const was = new Set(doc.entries.map((e) => e._sig));
  // Of edits that were done and never answered, nobody knows what became of them.
  const entries = [...doc.entries, ...(sent?.in ? sent.changes.flatMap(content).filter((e) => !was.has(e._sig)) : [])];
  return { ...blank(name), rev: "0", cluster, next, since, senders, ...(sent && !sent.at && !sent.in && { sent }), lost: entries.length ? [...lost, { why: "gone", entries }] : lost };
}

/**
 * Forgets what was sent once it was answered and the document has it.
 * @param {Copy} copy
 * @returns {Copy}
 */
function settle(copy) {
  const { sent, ...rest } = copy;
  if (!sent?.at || sent.in || !newer(sent.at, copy.rev)) {
    return sent?.at ? rest : copy;
  }
  return hash(copy.doc) === sent.hash ? { ...rest, rev: sent.at } : copy; // an edit that had no effect causes no event
}

/**
 * Whether a version is newer than another. They have more digits than numbers can hold.
 * @param {string} a
 * @param {string} b
 */
export function newer(a, b) {
  return a.length === b.length ? a > b : a.length > b.length;
}
