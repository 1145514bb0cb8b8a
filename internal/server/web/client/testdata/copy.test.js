// Copies and a cluster, without a network: what a page may rely on.

import assert from "node:assert/strict";
import { test } from "node:test";

import { about, answered, blank, edit, gone, heard, newer, refuse, shown, take, unsaved } from "../copy.js";
import { Shelf } from "./server.js";

const name = "todo/groceries";

/**
 * What a node does with what a copy sends.
 * @param {Shelf} shelf
 * @param {import("../copy.js").Copy} copy
 */
function send(shelf, { sent }) {
  assert.ok(sent);
  return shelf.edit(name, { rev: sent.rev, changes: sent.changes, changes_id: sent.id });
}

/** @param {number} seed */
function dice(seed) {
  return (/** @type {number} */ n) => {
    seed = (Math.imul(seed, 1664525) + 1013904223) >>> 0;
    return Math.floor((seed / 2 ** 32) * n);
  };
}

/** @param {import("../copy.js").Copy} copy */
const texts = (copy) => shown(copy).entries.map((e) => e.text);

let drawn = 0;
const draw = () => `x${++drawn}`;

/**
 * A random edit, as a person makes it who sees what is shown.
 * @param {import("../copy.js").Copy} copy
 * @param {(n: number) => number} roll
 * @returns {any}
 */
function anyChange(copy, roll) {
  const { entries } = shown(copy);
  const i = roll(entries.length);
  const e = entries[i];
  const kind = e ? roll(8) : 0;
  if (kind < 3) {
    const at = roll(entries.length + 1);
    return ["+", at, { _id: draw(), _sig: draw(), text: draw() }, entries[at - 1]?._id ?? null];
  }
  const to = roll(entries.length);
  return kind < 5 ? ["M", { ...e, _sig: draw(), text: draw() }, e._sig] : kind < 6 ? ["-", e._id, e._sig] : [">", to, e._id, entries.filter((x) => x !== e)[to - 1]?._id ?? null];
}

/**
 * Devices that edit one document, hear of each other late or not at all, and lose requests and answers.
 * @param {number} seed
 */
function play(seed) {
  const roll = dice(seed);
  const shelf = new Shelf(seed % 2 ? 64 : 3);
  const devices = Array.from({ length: 2 + roll(3) }, () => ({ copy: blank(name), answers: /** @type {any[]} */ ([]), events: /** @type {any[]} */ ([]) }));
  const open = new Set(); // texts that nobody has replaced or removed knowingly
  const steps = 20 + roll(150);
  const removes = roll(3) === 0; // sometimes somebody deletes the document
  const live = !removes && seed % 2 === 1 && roll(2) === 0; // sometimes its leader dies, and the last edits with it
  let logged = shelf.get(name);
  const write = (/** @type {any} */ d, lossy = true) => {
    d.copy = take(d.copy, draw());
    const { sent } = d.copy;
    d.answers = []; // who asks again does not wait for the last answer any more
    if (!sent || (live && sent.at) || (lossy && roll(4) === 0)) {
      return; // the request is lost
    }
    const answer = shelf.edit(name, { rev: sent.rev, changes: sent.changes, changes_id: sent.id });
    if (!lossy || roll(4) > 0) {
      d.answers.push([sent.id, answer]);
    }
  };
  const read = (/** @type {any} */ d) => {
    const a = d.answers.shift();
    if (a) {
      d.copy = a[1] ? answered(d.copy, a[0], structuredClone(a[1])) : refuse(d.copy, a[0], "missing", "it is missing");
    }
  };
  const hear = (/** @type {any} */ d) => {
    const e = d.events.shift();
    if (e) {
      d.copy = heard(d.copy, e[0], structuredClone(e[1]));
    }
  };
  for (let i = 0; i < steps; i++) {
    const d = devices[roll(devices.length)];
    const what = roll(12);
    if (removes && roll(30) === 0) {
      const removed = JSON.stringify([...(shelf.get(name)?.entries ?? []), ...(shelf.get(name)?.edits.values() ?? [])]); // and the reports
      open.forEach((text) => removed.includes(`"${text}"`) && open.delete(text));
      shelf.drop(name);
    } else if (live && roll(10) === 0) {
      if (logged && roll(2)) {
        const fell = shelf.fall(name, logged);
        devices.forEach((each) => {
          each.answers = []; // an election takes longer than an answer
          each.events.push(fell);
        });
      }
      logged = shelf.get(name);
    } else if (what < 5) {
      const change = anyChange(d.copy, roll);
      const before = structuredClone(d.copy);
      const next = edit(d.copy, [change]);
      assert.deepEqual(d.copy, before, "an edit makes a new copy");
      if (change[0] === "M" || change[0] === "-") {
        open.delete(shown(d.copy).entries.find((e) => e._id === about(change))?.text);
      }
      if (change[0] === "M" || change[0] === "+") {
        open.add((change[0] === "+" ? change[2] : change[1]).text);
      }
      d.copy = next;
    } else if (what < 7) {
      write(d);
    } else if (what < 9) {
      read(d);
    } else if (what < 10) {
      d.events.push(shelf.news(name, roll(2) ? d.copy.rev : undefined)); // states may be skipped
    } else {
      hear(d);
    }
  }
  for (let round = 0; round < 40; round++) {
    for (const d of devices) {
      write(d, false);
      d.events.push(shelf.news(name, d.copy.stale ? undefined : d.copy.rev));
      while (d.answers.length || d.events.length) {
        roll(2) ? read(d) : hear(d);
      }
    }
  }
  const truth = shelf.get(name)?.entries ?? [];
  const ids = truth.map((/** @type {any} */ e) => e._id);
  assert.equal(new Set(ids).size, ids.length, "no entry is there twice");
  const told = new Set([...truth, ...devices.flatMap((d) => d.copy.lost.flatMap((l) => l.entries))].map((e) => e.text));
  if (shelf.remembered === 64) { // with an id, its report is forgotten
    assert.deepEqual([...open].filter((text) => !told.has(text)), [], "a text is lost, and nobody was told");
  }
  for (const [i, d] of devices.entries()) {
    assert.deepEqual(unsaved(d.copy), [], `device ${i} has sent all`);
    assert.deepEqual(shown(d.copy).entries, truth, `device ${i}`);
    assert.equal(d.copy.sent, undefined);
  }
}

test("D10, D5: copies that are connected become equal, and every text is there or somebody has heard of it", () => {
  for (let seed = 1; seed <= 800; seed++) {
    try {
      play(seed);
    } catch (error) {
      throw new Error(`seed ${seed}: ${error instanceof Error ? error.stack : error}`, { cause: error });
    }
  }
});

test("V16, V18: a right guess changes nothing that is shown", () => {
  const shelf = new Shelf();
  let copy = edit(blank(name), [["+", 0, { _id: "a", _sig: "1", text: "milk" }, null]]);
  copy = take(copy, "g1");
  const before = shown(copy);
  const answer = send(shelf, copy);
  copy = answered(copy, "g1", answer);
  assert.deepEqual(shown(copy), before);
  assert.deepEqual([copy.sent, copy.rev], [undefined, answer.rev]);
  const after = heard(copy, ...shelf.news(name));
  assert.deepEqual(shown(after), before);
});

test("an entry that is typed into is one change, which remembers what its writer saw first", () => {
  let copy = { ...blank(name), rev: "5", doc: { ...blank(name).doc, entries: [{ _id: "a", _sig: "0" }] } };
  for (let i = 1; i <= 10_000; i++) {
    copy = edit(copy, [["M", { _id: "a", _sig: String(i), text: "m".repeat(i % 9) }, String(i - 1)]]);
  }
  assert.deepEqual(copy.next, [["M", { _id: "a", _sig: "10000", text: "m" }, "0"]]);
});

test("an edit of an entry that others have added meanwhile is not lost in the own addition", () => {
  const shelf = new Shelf();
  let copy = edit(blank(name), [["+", 0, { _id: "a", _sig: "1", text: "again" }, null]]);
  shelf.edit(name, { rev: "0", changes_id: "s", changes: [["+", 0, { _id: "a", _sig: "2", text: "theirs" }]] });
  copy = heard(copy, ...shelf.news(name));
  copy = edit(copy, [["M", { _id: "a", _sig: "3", text: "mine" }, "2"]]);
  assert.deepEqual(texts(copy), ["mine"]);
});

test("what waited for more than a day replaces nothing that others have written since", () => {
  const day = 24 * 60 * 60 * 1000;
  const shelf = new Shelf(2);
  const write = (/** @type {string} */ sig) => shelf.edit(name, { rev: "0", changes_id: sig, changes: [["+", 0, { _id: "a", _sig: "0", text: "a" }], ["M", { _id: "a", _sig: sig, text: sig }]] });
  write("s");
  for (const [wait, want] of /** @type {[number, string][]} */ ([[day - 1, "mine"], [day + 1, "y"]])) {
    let copy = heard(blank(name), ...shelf.news(name));
    copy = edit(copy, [["M", { _id: "a", _sig: "m", text: "mine" }, copy.doc.entries[0]._sig]], 5);
    ["v", "w", "x", "y"].forEach((sig) => write(sig + wait));
    copy = heard(copy, ...shelf.news(name));
    copy = take(copy, `g${wait}`, 5 + wait);
    copy = answered(copy, `g${wait}`, send(shelf, copy));
    copy = heard(copy, ...shelf.news(name));
    assert.equal(texts(copy)[0].slice(0, want.length), want);
    assert.deepEqual([copy.lost[0].why, copy.lost.length], [want === "mine" ? "met" : "dropped", 1]);
  }
});

test("long changes leave in several sets", () => {
  let copy = blank(name);
  copy = edit(copy, Array.from({ length: 3000 }, (_, i) => ["+", i, { _id: `e${i}`, _sig: "1" }, i ? `e${i - 1}` : null]));
  assert.equal(take(copy, "g").sent?.changes.length, 1024);
  copy = edit(blank(name), [0, 1, 2].map((i) => ["+", i, { _id: `e${i}`, _sig: "1", text: "x".repeat(200_000) }, null]));
  assert.equal(take(copy, "g").sent?.changes.length, 1);
});

test("an edit that had no effect causes no event, and the next one leaves all the same", () => {
  const shelf = new Shelf();
  shelf.edit(name, { rev: "0", changes_id: "s", changes: [["+", 0, { _id: "a", _sig: "a", text: "a" }, null]] });
  let copy = heard(blank(name), ...shelf.news(name));
  copy = take(edit(copy, [["-", "a", "a"]]), "g");
  shelf.edit(name, { rev: "0", changes_id: "t", changes: [["+", 0, { _id: "b", _sig: "b", text: "b" }, null], ["-", "a", "a"]] });
  const news = shelf.news(name);
  copy = heard(answered(copy, "g", send(shelf, copy)), ...news);
  assert.deepEqual([copy.sent, texts(copy), copy.rev], [undefined, ["b"], shelf.news(name)[1].rev]);
});

test("what was overwritten, dropped or removed comes back with its content, until it is dismissed", () => {
  const shelf = new Shelf();
  shelf.edit(name, { rev: "0", changes_id: "s", changes: ["a", "b", "c"].map((id, i) => ["+", i, { _id: id, _sig: `${id}0`, text: id }]) });
  let copy = heard(blank(name), ...shelf.news(name));
  copy = take(edit(copy, [["M", { _id: "a", _sig: "a2", text: "mine" }, "a0"], ["M", { _id: "b", _sig: "b2", text: "mine" }, "b0"], ["-", "c", "c0"]]), "g");
  shelf.edit(name, { rev: copy.rev, changes_id: "t", changes: [["M", { _id: "a", _sig: "a1", text: "theirs" }, "a0"], ["-", "b", "b0"], ["-", "c", "c0"]] });
  copy = answered(copy, "g", send(shelf, copy));
  assert.deepEqual(copy.lost, [{ why: "met", entries: [{ _id: "a", _sig: "a1", text: "theirs" }] }, { why: "dropped", entries: [{ _id: "b", _sig: "b2", text: "mine" }] }]);
  copy = heard(copy, ...shelf.news(name));
  assert.deepEqual(texts(copy), ["mine"]);

  copy = edit(copy, [["+", 1, { _id: "d", _sig: "d0", text: "unsent" }, "a"]]);
  shelf.drop(name);
  copy = heard({ ...copy, lost: [] }, ...shelf.news(name));
  assert.deepEqual(copy.lost, [{ why: "gone", entries: [{ _id: "a", _sig: "a2", text: "mine" }] }]);
  assert.deepEqual(texts(copy), ["unsent"], "what was not saved yet begins a new document");
  copy = take(copy, "h");
  assert.equal(copy.sent?.rev, "0");
});

test("a copy that missed a change asks for the whole document, and believes nothing older than itself", () => {
  const shelf = new Shelf();
  shelf.edit(name, { rev: "0", changes_id: "s", changes: [["+", 0, { _id: "a", _sig: "a0", text: "a" }]] });
  const old = shelf.news(name);
  let copy = heard(blank(name), ...old);
  copy = heard(copy, "changes", { name, rev: "900", from: "899", hash: "1", changes: [["-", "a"]] });
  assert.ok(copy.stale);
  assert.deepEqual(texts(copy), ["a"]);
  copy = heard(copy, "document", { name, rev: "901", hash: "1", document: { ...copy.doc, entries: [] } });
  assert.deepEqual([copy.stale, texts(copy)], [undefined, []]);
  assert.equal(heard(copy, ...old), copy);
  assert.equal(gone(copy).rev, "0");
  assert.ok(newer("1000", "999") && newer("18446744073709551615", "9007199254740993") && !newer("7", "7"));
});

test("a refusal stays until the cluster takes the edit", () => {
  let copy = take(edit(blank(name), [["+", 0, { _id: "a", _sig: "1" }, null]]), "g");
  copy = refuse(copy, "g", "missing", "there is no namespace todo");
  assert.equal(copy.refused, "there is no namespace todo");
  assert.equal(unsaved(copy).length, 1);
  assert.equal(about(unsaved(copy)[0]), "a");
  copy = answered(copy, "g", new Shelf().edit(name, { rev: "0", changes_id: "g", changes: unsaved(copy) }));
  assert.deepEqual([copy.refused, copy.sent], [undefined, undefined]);
});

test("a pager's rejection undoes only the change that it is about", () => {
  const [good, bad, later] = ["good", "bad", "later"].map((id) => ({ _id: id, _sig: id }));
  const ids = () => shown(copy).entries.map((e) => e._id);
  let copy = take(edit(blank(name), [["+", 0, bad], ["+", 1, good]]), "both");
  copy = take(refuse(edit(copy, [["+", 2, later]]), "both", "rejected", "no"), "first");
  assert.deepEqual([ids(), copy.lost, copy.sent?.changes.map(about)], [["bad", "good", "later"], [], ["bad"]]);
  copy = take(refuse(copy, "first", "rejected", "no"), "second");
  assert.deepEqual([ids(), copy.refused, copy.sent?.changes.map(about), copy.singly], [["good", "later"], undefined, ["good"], 0]);
  assert.deepEqual(copy.lost, [{ why: "rejected", entries: [bad], reason: "no" }]);
});
