// Every value is stored as the page shows it, or refused at the call. These tests use a simulated cluster and the source files.
// With DMALLOC_URL they use that node, which needs the namespaces todo and constructor, and the /client.js that it serves.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";

import * as source from "../client.js";
import { maxContentBytes, maxDepth, maxEntries } from "../values.js";
import { awkward, seeded } from "./random.js";
import { Cluster } from "./server.js";
import { until } from "./until.js";

const real = process.env.DMALLOC_URL;
const cluster = await new Cluster().start(real ? 0 : 1);
const node = real ?? cluster.urls[0];
/** @type {typeof source} */
const client = real ? await import(`data:text/javascript,${encodeURIComponent(await (await fetch(`${real}/client.js`)).text())}`) : source;
after(() => {
  cluster.stop();
  setTimeout(() => process.exit(), 50).unref(); // the links keep looking for their nodes
});

/** @typedef {Awaited<ReturnType<typeof client.open>>} List */

/** @param {string} name */
const open = (name, token = "") => client.open(name, { nodes: [node], token });

/**
 * Waits for the state saved, and checks that the cluster then has what the page shows.
 * @param {List} list
 */
async function saved(list) {
  await until(() => ["saved", "refused"].includes(list.state));
  assert.equal(list.error, "");
  const stored = real ? await (await fetch(`${real}/v1/documents/${list.name}`)).json() : cluster.shelf.get(list.name);
  assert.deepEqual(stored?.entries ?? [], list.entries);
}

/**
 * @param {number} levels
 * @returns {unknown}
 */
const nested = (levels) => (levels ? [nested(levels - 1)] : 0);

const cycle = { self: {} };
cycle.self = cycle;

/** Values that can be stored, each with what is read back. @type {[unknown, unknown][]} */
const storable = [
  ...[null, true, 0, -1.5, 1e21, 5e-324, 2 ** 53, "", "\ud800", "a\udc00\ud800", "\r\n\n", ...awkward].map((x) => /** @type {[unknown, unknown]} */ ([x, x])),
  [-0, 0],
  [new Date(0), "1970-01-01T00:00:00.000Z"],
  [new URL("https://app.example"), "https://app.example/"],
  [new (class { x = 1; })(), { x: 1 }],
  [Object.create(null), {}],
  [new Proxy([1], {}), [1]],
  [{ a: undefined }, {}],
];
const unstorable = [NaN, Infinity, -Infinity, 1n, Symbol("s"), () => {}, new Date(NaN), new Map([[1, 2]]), new Set([1]), /x/, new Error("x"), new Uint8Array(1),
  Promise.resolve(), [undefined], new Array(2 ** 32 - 1), cycle, nested(maxDepth)];
const names = ["a", "b", "", "0", "__proto__", "constructor", "toJSON", "\ud800", "\u2028"];

test("a nested value cannot be changed behind the page's back", async () => {
  const list = await open("todo/nested");
  const tags = ["red"];
  const id = list.add({ tags });
  tags.push("blue");
  await saved(list);
  assert.deepEqual(list.get(id)?.tags, ["red"]);
  list.set(id, { tags });
  await saved(list);
  assert.deepEqual(list.get(id)?.tags, ["red", "blue"]);
  for (const page of [list, await open("todo/nested", "another page")]) {
    assert.throws(() => page.get(id)?.tags.push("green"), TypeError);
    assert.throws(() => /** @type {any} */ (page.entries).pop(), TypeError);
  }
});

test("what is not an entry is refused with its cause, and changes nothing", async () => {
  const list = await open("todo/refused");
  const id = list.add({ _id: undefined, text: "milk" });
  assert.match(id, /^\w+$/);
  const before = list.entries;
  for (const wrong of /** @type {any[]} */ (["milk", 7, true, null, undefined, ["milk"], new Date(0)])) {
    for (const call of [() => list.add(wrong), () => list.set(id, wrong), () => list.put(wrong)]) {
      assert.throws(call, /an entry must be an object/);
    }
  }
  for (const _id of [7, null, "", {}, "\ud800", "é".repeat(65)]) {
    assert.throws(() => list.add({ _id }), /_id must be a well-formed string of 1 to 128 bytes/);
  }
  assert.throws(() => list.add({ a: { b: [1, NaN] } }), /cannot store entry.a.b\[1\]: NaN is not a JSON value/);
  assert.throws(() => list.add({ cycle }), /entry.cycle.self: it contains itself/);
  let doubled = {};
  for (let i = 0; i < 40; i++) {
    doubled = [doubled, doubled];
  }
  assert.throws(() => list.add({ doubled }), /larger than a document's limit/);
  assert.equal(list.entries, before);
  await saved(list);
});

test("each limit can be reached, and going past it throws", async () => {
  const list = await open("todo/limits");
  const _id = "é".repeat(64);
  list.add({ _id, deep: nested(maxDepth - 1) });
  assert.throws(() => list.set(_id, { deep: nested(maxDepth) }), /nested more than 64 levels/);
  await saved(list);
  const longest = maxContentBytes - 5 - 128 - '{"text":""}'.length; // and the sig, which has up to 14 bytes
  assert.throws(() => list.set(_id, { deep: undefined, text: "x".repeat(longest) }), /bytes, but the limit is 977600/);
  list.set(_id, { deep: undefined, text: "x".repeat(longest - 14) });
  await saved(list);
  assert.throws(() => list.add({ text: "one too many" }), RangeError);
  list.remove(_id);
  for (let i = 0; i < maxEntries; i++) {
    list.add({ _id: String(i) });
  }
  assert.throws(() => list.add({}), /4097 entries, but the limit is 4096/);
  list.set("0", { done: true });
  await saved(list);
  list.close();
});

test("a change survives when an entry with its id was added twice", async () => {
  const list = await open("todo/twice");
  list.add({ _id: "x", n: 1 });
  list.add({ _id: "x", n: 2 });
  list.add({ _id: "y" });
  list.add({ _id: "y", n: 2 });
  list.set("y", { n: 3 });
  await saved(list);
  assert.deepEqual(list.entries.map((e) => e.n), [1, 3]);
});

test("one document's name does not affect the others", async () => {
  for (const name of ["my list/a", `${"n".repeat(65)}/a`, `todo/${"é".repeat(65)}`, "todo/\ud800"]) {
    await assert.rejects(open(name), /is not a valid document name/);
  }
  const list = await open("constructor/a");
  list.add({ text: "milk" });
  await saved(list);
});

test("random edits: saved means that the cluster and another page have what the page shows", async () => {
  const [list, other] = [await open("todo/random"), await open("todo/random", "another page")];
  /** @type {Map<string, object>} */
  const model = new Map();
  for (let seed = 0; seed < 40; seed++) {
    const random = seeded(seed);
    const pick = (/** @type {any[]} */ all) => all[random(all.length)];
    /** @type {any[]} containers that the page has passed, and goes on changing */
    const passed = [];
    let valid = true;
    /** @type {(depth: number) => [any, any]} a value, and what is read back */
    const value = (depth) => {
      if (depth > 3 || (depth && random(2))) {
        const bad = !random(25);
        valid &&= !bad;
        return bad ? [pick(unstorable), null] : pick(storable);
      }
      const parts = [...new Set([pick(names), pick(names)])].map((name) => [name, ...value(depth + 1)]);
      const array = depth && random(2);
      const [given, read] = [1, 2].map((i) => (array ? parts.map((p) => p[i]) : Object.fromEntries(parts.map((p) => [p[0], p[i]]))));
      passed.push(given);
      return [given, read];
    };
    for (let step = 0; step < 20; step++) {
      valid = true;
      const [given, read] = value(0);
      const _id = `${pick(awkward)}${random(2)}`;
      const merges = model.has(_id) && random(2);
      const edit = () => (merges ? list.set(_id, given) : list.put({ ...given, _id }));
      if (valid) {
        edit();
        model.set(_id, { ...(merges ? model.get(_id) : {}), ...read, _id });
      } else {
        assert.throws(edit, /cannot store entry/, `seed ${seed}`);
      }
      passed.splice(0).forEach((x) => (x[0] = "changed afterwards"));
      if (!random(4)) {
        const gone = pick([_id, ...model.keys()]);
        list.remove(gone);
        model.delete(gone);
      }
      if (!random(10)) {
        await sleep(0);
      }
    }
    await saved(list);
    assert.deepEqual(list.entries.map(({ _sig, ...entry }) => entry), [...model.values()], `seed ${seed}`);
    await until(() => isDeepStrictEqual(other.entries, list.entries));
  }
  assert.deepEqual(list.lost, []);
});

test("an event that cannot be read is the error of its document alone", { skip: real && "a real node sends no such event" }, async () => {
  cluster.edit("todo/bad", ["+", 0, { _id: "first", _sig: "first" }]);
  const [bad, good] = [await open("todo/bad"), await open("todo/good")];
  await saved(good);
  const connections = () => cluster.asked.filter((request) => request === "POST /v1/watch").length;
  const before = connections();
  cluster.streams.forEach((send) => send('data: ping\n\nevent: document\ndata: {"name":"todo/bad","rev":\n\n'));
  await until(() => bad.state === "refused");
  assert.match(bad.error, /cannot read an update of this document/);
  cluster.edit("todo/good", ["+", 0, { _id: "x", _sig: "x" }]);
  await until(() => good.entries.length === 1 && good.state === "saved");
  cluster.edit("todo/bad", ["+", 0, { _id: "x", _sig: "x" }]);
  await until(() => bad.entries.length === 2 && bad.state === "saved");
  assert.equal(connections(), before);
});
