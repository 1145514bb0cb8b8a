// No operation changes a number that it was not given.

import assert from "node:assert/strict";
import { after, test } from "node:test";

import { open } from "../client.js";
import { Keeper } from "../keeper.js";
import { parseExactly, stringifyExactly } from "../numbers.js";
import { databases, indexedDB } from "./indexeddb.js";
import { Cluster } from "./server.js";
import { until } from "./until.js";

Object.assign(globalThis, { indexedDB });
const cluster = await new Cluster().start(1);
after(() => {
  cluster.stop();
  setTimeout(() => process.exit(), 50).unref(); // the links keep looking for their nodes
});

const rounded = ["1234567890123456789", "-9007199254740993", "0.1234567890123456789", "1e400", "1e-400"];
const respelled = ["1.0", "2.50", "1E3", "1e+16", "-0", "-0.0", "0.0000001", "1000000000000000000000"];
const raw = /** @type {(text: string) => object} */ (/** @type {any} */ (JSON).rawJSON);

/**
 * Stores an entry with a number as another program would, and opens its document.
 * @param {string} name
 * @param {string} number
 */
async function openWith(name, number) {
  const entry = { _id: "a", _sig: "s", n: raw(number), deep: [{ n: raw(number) }] };
  cluster.shelf.edit(name, { rev: "0", changes: [["+", 0, entry]], changes_id: "first" });
  const list = await open(name, { nodes: cluster.urls });
  await until(() => list.get("a"));
  return list;
}

/** @param {Awaited<ReturnType<typeof open>>} list */
async function stored(list) {
  await until(() => list.state === "saved");
  return JSON.stringify(cluster.shelf.get(list.name)?.entries.map((/** @type {any} */ { _id, _sig, ...body }) => body));
}

test("edits keep the numbers of other programs", async () => {
  for (const [i, n] of [...rounded, ...respelled].entries()) {
    const list = await openWith(`todo/kept${i}`, n);
    const body = `{"n":${n},"deep":[{"n":${n}}],"done":true}`;
    list.set("a", { done: true });
    assert.equal(await stored(list), `[${body}]`);

    const [entry] = list.entries;
    list.remove(entry);
    list.put(entry);
    assert.equal(await stored(list), `[${body}]`);

    list.set("a", { n: 7, deep: [...entry.deep, 8] });
    assert.equal(await stored(list), `[{"n":7,"deep":[{"n":${n}},8],"done":true}]`);
    list.close();
  }
});

test("a number that JavaScript would round survives the page's own copying", async () => {
  for (const [i, n] of rounded.entries()) {
    const list = await openWith(`todo/copied${i}`, n);
    const [entry] = list.entries;
    assert.equal(`${entry.n}`, n);
    assert.equal(entry.n * 1, Number(n));
    const rebuilt = { _id: "a", moved: entry.n };
    list.put(rebuilt);
    list.add({ given: raw(n) });
    assert.equal(await stored(list), `[{"moved":${n}},{"given":${n}}]`);
    assert.throws(() => list.add(structuredClone({ n: entry.n })), TypeError);
    assert.throws(() => list.add({ n: raw('"text"') }), TypeError);
    list.close();
  }
});

test("every other number is an ordinary one", () => {
  for (const n of [...respelled, "1.5", "9007199254740992", "0.30000000000000004"]) {
    const value = parseExactly(`[${n}]`);
    assert.deepEqual(value, [Number(n)]);
    assert.equal(stringifyExactly(value), `[${n}]`);
  }
});

test("a copy that an earlier client.js has stored is read again from the cluster", async () => {
  const keeper = new Keeper("earlier");
  await keeper.update("todo/a", (copy) => ({ ...copy, rev: "5" }));
  assert.ok(!(await keeper.update("todo/a")).stale);
  delete databases.get("earlier")?.get("todo/a").numbers;
  assert.ok((await keeper.update("todo/a")).stale);
});
