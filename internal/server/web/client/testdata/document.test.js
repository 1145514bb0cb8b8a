// document.js gives what package document gives: both are tested with the same vectors.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { annotate, commit, diff, hash, rebase, replay, synced } from "../document.js";

/** @typedef {import("../document.js").Document} Document */

const vectors = JSON.parse(readFileSync(new URL("../../../../core/documents/document/testdata/vectors.json", import.meta.url), "utf8"));

/**
 * A document as the vectors write it: "next=n a:1 b:2".
 * @param {string} text
 * @returns {Document}
 */
function short(text) {
  /** @type {Document} */
  const d = { _id: "p", _head: null, _next: null, entries: [] };
  for (const word of text.split(" ").filter(Boolean)) {
    const [, link, to] = /^(head|next)=(.*)/.exec(word) ?? [];
    const [_id, _sig] = word.split(":");
    if (link) {
      d[link === "head" ? "_head" : "_next"] = to;
    } else {
      d.entries.push({ _id, _sig });
    }
  }
  return d;
}

/** @param {Document} d */
function brief(d) {
  return [d._head && `head=${d._head}`, d._next && `next=${d._next}`, ...d.entries.map((e) => `${e._id}:${e._sig}`)].filter(Boolean).join(" ");
}

test("hashes, differences and changes are those of the vectors", () => {
  for (const v of vectors.hash) {
    assert.equal(hash(v.document), v.hash, v.rule);
  }
  for (const v of vectors.diff) {
    assert.deepEqual(diff(short(v.from), short(v.to)), v.changes, v.rule);
  }
  for (const v of vectors.replay) {
    assert.equal(brief(replay(short(v.on), v.changes)), v.gives, v.rule);
  }
  for (const v of vectors.annotate) {
    assert.deepEqual(annotate(v.changes, short(v.on)), v.gives, v.rule);
  }
});

test("a copy is edited while its changes are under way (V28 to V31)", () => {
  /** @type {Record<string, Document>} */
  const named = {};
  const get = (/** @type {string} */ name) => named[name] ?? short(name);
  for (const { rule, do: what, older, newer, id, as, gives } of vectors.story) {
    const got = what === "commit" ? commit(get(older), get(newer), id) : what === "rebase" ? rebase(get(newer), get(older), id) : synced(get(newer), id);
    const at = `${rule}, ${as}`;
    assert.equal(brief(got), gives.entries, at);
    assert.deepEqual(got.__changes, gives.changes, at);
    assert.equal(got.__changes_id, gives.id, at);
    assert.deepEqual(got.__base, named[gives.base], at);
    named[as] = got;
  }
});

/** A die that falls the same way each time. @param {number} seed */
function dice(seed) {
  return (/** @type {number} */ sides) => {
    seed = (Math.imul(seed, 1664525) + 1013904223) >>> 0;
    return Math.floor((seed / 2 ** 32) * sides);
  };
}

test("what makes one document of another makes it, and nothing that was handed in changes", () => {
  for (let seed = 0; seed < 3000; seed++) {
    const roll = dice(seed);
    const draw = () => {
      const d = short("");
      d._next = [null, "n", "m"][roll(3)];
      for (let n = roll(9); n > 0; n--) {
        d.entries = replay(d, [["+", roll(9), { _id: "abcdefgh"[roll(8)], _sig: String(roll(3)) }]]).entries;
      }
      return seed % 4 ? d : { ...d, _type: "hash", entries: d.entries.sort((a, b) => (a._id < b._id ? -1 : 1)) };
    };
    const a = draw();
    const b = draw();
    const before = structuredClone([a, b]);
    const changes = diff(a, b);
    assert.deepEqual(replay(a, changes), b, `seed ${seed}`);
    assert.deepEqual(replay(a, annotate(changes, a)), b, `seed ${seed}, with notes`);
    assert.deepEqual([a, b], before, `seed ${seed}`);
  }
});
