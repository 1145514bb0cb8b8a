// A mistaken id, position or option does what the caller means, or throws and changes nothing.

import assert from "node:assert/strict";
import { after, test } from "node:test";

import { open } from "./script.js";
import { Cluster } from "./server.js";
import { until } from "./until.js";

const cluster = await new Cluster().start(1);
const [node] = cluster.urls;
after(() => {
  cluster.stop();
  setTimeout(() => process.exit(), 50).unref(); // the links keep looking for their nodes
});

let documents = 0;

/**
 * Opens a new document with an entry for each character.
 * @returns {Promise<any>} untyped, because the tests pass wrong types
 */
async function listOf(ids = "abcd") {
  const name = `todo/${documents++}`;
  cluster.edit(name, ...[...ids].map((_id, i) => ["+", i, { _id, _sig: _id }]));
  return open(name, { nodes: [node] });
}

/** @param {{entries: {_id: string}[]}} list */
const order = (list) => list.entries.map((e) => e._id).join("");

/** @type {[(l: any) => unknown, string, string?][]} a call, the order after it, and the order before it if that is not abcd */
const calls = [
  [(l) => l.move("a", "a"), "abcd"],
  [(l) => l.move(l.get("b"), l.get("b")), "abcd"],
  [(l) => l.move("c", "0"), "cabd"],
  [(l) => l.move("a", "2"), "bcad"],
  [(l) => l.move("a", 2), "bcad"],
  [(l) => l.move("a", "c"), "bacd"],
  [(l) => l.move("c", l.get("a")), "cabd"],
  [(l) => l.move(l.get("a")), "bcda"],
  [(l) => l.move("absent", 0), "abcd"],
  [(l) => l.add({ _id: "x" }, "0"), "xabcd"],
  [(l) => l.add({ _id: "x" }, l.get("b")), "axbcd"],
  [(l) => l.add({ _id: "x" }, null), "abcdx"],
  [(l) => l.add({ _id: "x" }, 99), "abcdx"],
  [(l) => l.add({ _id: "x" }, Infinity), "abcdx"],
  [(l) => l.add({ _id: "x" }, "absent"), "abcdx"],
  [(l) => l.add({ _id: "x" }, "0"), "21x0", "210"],
  [(l) => l.remove(l.get("a")), "bcd"],
  [(l) => l.remove("absent"), "abcd"],
  [(l) => l.set("a", { ...l.get("a"), n: 1 }), "abcd"],
];
for (const [call, want, ids] of calls) {
  test(`${call} gives ${want}`, async () => {
    const list = await listOf(ids);
    call(list);
    assert.equal(order(list), want);
    await until(() => list.state === "saved");
    assert.equal(order(cluster.shelf.get(list.name)), want);
  });
}

test("an anchor that another user has removed means the end, even if it looks like an index", async () => {
  const list = await listOf("0abc");
  const [zero, a] = list.entries;
  cluster.edit(list.name, ["-", "0"], ["-", "a"]);
  await until(() => order(list) === "bc");
  ["0", zero, "a", a].forEach((anchor, i) => list.add({ _id: "wxyz"[i] }, anchor));
  list.move("b", "0");
  assert.equal(order(list), "cwxyzb");
  assert.deepEqual([list.set(a, { n: 1 }), list.get(a), list.get(undefined)], [false, undefined, undefined]);
});

test("removing an entry as the user saw it reports what others wrote since", async () => {
  const list = await listOf();
  const seen = list.get("a");
  cluster.edit(list.name, ["M", { _id: "a", _sig: "new", text: "theirs" }]);
  await until(() => list.get("a").text);
  assert.equal(list.get(seen).text, "theirs");
  list.remove(seen);
  await until(() => list.state === "saved");
  assert.equal(list.lost[0].entries[0].text, "theirs");
});

test("a wrong position or id throws, and changes nothing", async () => {
  const list = await listOf();
  for (const call of [(/** @type {unknown} */ at) => list.add({}, at), (/** @type {unknown} */ at) => list.move("a", at)]) {
    for (const at of [-1, 1.5, NaN, -Infinity, "-1", "1.5"]) {
      assert.throws(() => call(at), { name: "RangeError", message: `an index must be a non-negative integer, not ${at}` });
    }
    for (const at of ["", true, {}, ["a"], 1n]) {
      assert.throws(() => call(at), /TypeError: expected an entry or its _id/);
    }
  }
  for (const id of [0, undefined, null, "", { id: "a" }, ["a"]]) {
    for (const call of [() => list.remove(id), () => list.move(id, 0), () => list.set(id, {})]) {
      assert.throws(call, /TypeError: expected an entry or its _id/);
    }
  }
  assert.throws(() => list.get(0), /expected an entry or its _id, not Number/);
  assert.throws(() => list.set("a", { _id: "q", n: 1 }), /TypeError: set cannot change an _id/);
  assert.deepEqual([order(list), list.state], ["abcd", "saved"]);
});

test("options that have one meaning are accepted", async () => {
  for (const options of [{ nodes: node }, { nodes: new URL(node) }, { nodes: [new URL(node)], token: null }, { nodes: [node], token: " pasted\r\n" }]) {
    assert.equal((await open("todo/options", /** @type {any} */ (options))).state, "saved");
  }
  assert.ok(cluster.used.includes("pasted todo/options POST"));
});

test("a wrong option is refused by name, without quoting secrets", async () => {
  /** @type {[any, RegExp][]} */
  const wrong = [["secret", /options must be/], [[node], /options must be/], [{ node }, /options must be .*, not node/]];
  for (const nodes of [[], "", 7, {}, [null], ["nowhere"], "localhost:1", ["ws://localhost:1"], "http://a:secret@localhost:1", `${node}/?a`, [node, `${node}/#a`]]) {
    wrong.push([{ nodes }, /nodes must be/]);
  }
  for (const token of ["secreté€", "secret\nb", "secret\0", 7, {}, Promise.resolve("secret")]) {
    wrong.push([{ nodes: [node], token }, /token must be/]);
  }
  for (const [options, message] of wrong) {
    await assert.rejects(open("todo/a", options), (e) => e instanceof TypeError && message.test(e.message) && !e.message.includes("secret"), JSON.stringify(options));
  }
  await assert.rejects(open(/** @type {any} */ (["todo/a"]), { nodes: [node] }), /is not a valid document name/);
});
