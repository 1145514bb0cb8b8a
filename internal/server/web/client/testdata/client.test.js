// The module as a page uses it, with nodes on this machine.

import assert from "node:assert/strict";
import { after, test } from "node:test";

import { open } from "../client.js";
import { Cluster } from "./server.js";

/** @type {Cluster[]} */
const clusters = [];
after(() => {
  clusters.forEach((c) => c.stop());
  setTimeout(() => process.exit(), 50).unref(); // the links go on looking for their nodes
});

/** @param {number} [n] */
async function cluster(n = 1) {
  const c = await new Cluster().start(n);
  clusters.push(c);
  return c;
}

/** @typedef {Awaited<ReturnType<typeof open>>} List */

/**
 * Waits until something is so, and looks at each event.
 * @param {List} list
 * @param {() => boolean} so
 */
function until(list, so) {
  return new Promise((resolve) => {
    const look = () => {
      if (so()) {
        ["change", "state", "lost"].forEach((kind) => list.removeEventListener(kind, look));
        resolve(undefined);
      }
    };
    ["change", "state", "lost"].forEach((kind) => list.addEventListener(kind, look));
    look();
  });
}

/** @param {List} list */
const texts = (list) => list.entries.map((e) => e.text).join(" ");

test("two pages edit a list, and both see it", async () => {
  const c = await cluster();
  const a = await open("todo/groceries", { nodes: c.urls });
  const b = await open("todo/groceries", { nodes: [`${c.urls[0]}/`], token: "another link" });
  assert.deepEqual([a.entries, a.state], [[], "saved"]);
  const milk = a.add({ text: "milk" });
  a.add({ text: "eggs" });
  a.add({ text: "first" }, 0);
  a.add({ text: "second" }, milk);
  assert.equal(texts(a), "first second milk eggs", "an edit is there at once");
  assert.equal(a.state, "saving");
  await until(b, () => texts(b) === "first second milk eggs");
  b.set(milk, { done: true, text: "oat milk" });
  b.move(milk, 0);
  b.remove(b.entries[3]._id);
  await until(a, () => texts(a) === "oat milk first second");
  assert.deepEqual({ ...a.get(milk), _sig: "" }, { _id: milk, text: "oat milk", done: true, _sig: "" });
  b.set(milk, { done: undefined });
  await until(a, () => !("done" in (a.get(milk) ?? { done: 1 })));
  await until(b, () => b.state === "saved");
  assert.deepEqual(a.entries.map((e) => e._id), b.entries.map((e) => e._id));
  assert.equal(b.set("absent", { text: "x" }), false);
  a.close();
  b.close();
});

test("V16, V18: a right guess causes no event, and entries that did not change are the same objects", async () => {
  const c = await cluster();
  const list = await open("todo/a", { nodes: c.urls });
  const first = list.add({ text: "one" });
  list.add({ text: "two" });
  let changes = 0;
  list.onchange = () => changes++;
  await until(list, () => list.state === "saved");
  assert.equal(changes, 1, "two edits at once are one event");
  const one = list.get(first);
  c.edit("todo/a", ["+", 2, { _id: "x", _sig: "x", text: "three" }]);
  await until(list, () => texts(list) === "one two three");
  assert.equal(changes, 2);
  assert.equal(list.get(first), one);
  list.set(first, { text: "one" });
  assert.equal(list.state, "saved", "an edit that changes nothing is none");
});

test("a node dies: the page goes on at the next one, and an edit whose answer was lost is done once", async () => {
  const c = await cluster(3);
  const list = await open("todo/a", { nodes: [c.urls[0]] });
  list.add({ text: "one" });
  await until(list, () => list.state === "saved");
  c.kill(0);
  c.lose = 1;
  list.add({ text: "two" });
  await until(list, () => list.state === "saved");
  c.edit("todo/a", ["+", 2, { _id: "x", _sig: "x", text: "three" }]);
  await until(list, () => texts(list) === "one two three");
  assert.equal(c.shelf.get("todo/a").entries.length, 3);
});

test("a node is cut off from the others: the page goes on at the next one", async () => {
  const c = await cluster(3);
  c.cut = (node) => node === 0;
  const list = await open("todo/a", { nodes: c.urls });
  list.add({ text: "one" });
  await until(list, () => list.state === "saved" && c.shelf.get("todo/a")?.entries.length === 1);
});

test("a zone is cut off from the others: the page does not go back and forth between its nodes", async () => {
  const c = await cluster(3);
  c.cut = (node) => node < 2;
  c.edit("todo/a", ["+", 0, { _id: "x", _sig: "x", text: "one" }]);
  const list = await open("todo/a", { nodes: [c.urls[0]] });
  await until(list, () => list.state === "saved" && texts(list) === "one");
});

test("behind a load balancer, the page opens streams until one leads to a node that is not cut off", async () => {
  const c = await cluster();
  let streams = 0;
  c.cut = (_, path) => path === "/v1/watch" && ++streams <= 2;
  c.edit("todo/a", ["+", 0, { _id: "x", _sig: "x", text: "one" }]);
  const list = await open("todo/a", { nodes: c.urls });
  await until(list, () => list.state === "offline");
  await until(list, () => list.state !== "offline");
  assert.deepEqual([streams, texts(list)], [3, "one"], "the page is offline until it has a stream that works");
});

test("V20: the leader of a live document dies, and edits that are lost with it are made again", async () => {
  const c = await cluster();
  const list = await open("cursors/a", { nodes: c.urls });
  const id = list.add({ text: "one" });
  await until(list, () => list.state === "saved");
  const logged = c.shelf.get("cursors/a");
  list.set(id, { text: "two" });
  list.add({ text: "three" });
  await until(list, () => list.state === "saved");
  c.fall("cursors/a", logged);
  assert.equal(c.shelf.get("cursors/a").entries.length, 1);
  await until(list, () => list.state === "saved" && c.shelf.get("cursors/a").entries.length === 2);
  assert.deepEqual(c.shelf.get("cursors/a").entries.map((/** @type {any} */ e) => e.text), ["two", "three"]);
  assert.deepEqual([texts(list), list.lost], ["two three", []]);
});

test("offline, edits, online: equal", async () => {
  const c = await cluster();
  const list = await open("todo/a", { nodes: c.urls });
  const id = list.add({ text: "one" });
  await until(list, () => list.state === "saved");
  c.kill(0);
  await until(list, () => list.state === "offline");
  for (let i = 0; i < 50; i++) {
    list.set(id, { text: `one ${i}` });
  }
  list.add({ text: "mine" });
  assert.deepEqual([texts(list), list.state], ["one 49 mine", "offline"]);
  assert.equal(list.unsaved.length, 2);
  c.edit("todo/a", ["M", { _id: id, _sig: "t", text: "theirs" }], ["+", 1, { _id: "x", _sig: "x", text: "too" }]);
  await c.revive(0);
  await until(list, () => list.state === "saved" && texts(list).includes("too"));
  assert.equal(texts(list), "one 49 too mine");
  assert.deepEqual(list.lost.map((l) => [l.why, l.entries[0].text]), [["met", "theirs"]]);
  list.put(list.lost[0].entries[0]);
  list.dismiss();
  await until(list, () => list.state === "saved" && !list.lost.length);
  assert.equal(texts(list), "theirs too mine");
});

test("what others wrote while somebody typed is told, also if this page knew it already", async () => {
  const c = await cluster();
  c.edit("todo/a", ["+", 0, { _id: "x", _sig: "x", text: "one" }]);
  const list = await open("todo/a", { nodes: c.urls });
  const seen = list.entries[0];
  c.edit("todo/a", ["M", { _id: "x", _sig: "y", text: "theirs", done: true }]);
  await until(list, () => texts(list) === "theirs");
  list.set(seen, { text: "mine" });
  await until(list, () => list.lost.length === 1 && list.state === "saved");
  assert.deepEqual([list.entries[0].text, list.entries[0].done, list.lost[0].entries[0].text], ["mine", true, "theirs"]);
  list.add({ text: "more" });
  list.dismiss(structuredClone(list.lost[0]));
  await until(list, () => !list.lost.length);
});

test("without any node a list opens, and says so", async () => {
  const c = await cluster();
  c.kill(0);
  const list = await open("todo/a", { nodes: c.urls });
  assert.equal(list.state, "offline");
  list.add({ text: "one" });
  await c.revive(0);
  await until(list, () => list.state === "saved");
  assert.equal(c.shelf.get("todo/a").entries[0].text, "one");
});

test("a refusal is told in the node's words, and the edit stays until it is given up", async () => {
  const c = await cluster();
  const list = await open("todo/a", { nodes: c.urls });
  c.refuse = { status: 403, code: "forbidden", message: "this token may only read" };
  list.add({ text: "one" });
  await until(list, () => list.state === "refused");
  assert.deepEqual([list.error, texts(list), list.unsaved.length], ["this token may only read", "one", 1]);
  list.discard();
  await until(list, () => list.state === "saved");
  assert.equal(texts(list), "");
});

test("a namespace that is missing does not keep the page from others", async () => {
  const c = await cluster();
  const [missing, there] = await Promise.all([open("missing/a", { nodes: c.urls }), open("todo/a", { nodes: c.urls })]);
  assert.deepEqual([missing.state, missing.error], ["refused", 'there is no namespace "missing"']);
  there.add({ text: "one" });
  await until(there, () => there.state === "saved");
  missing.close();
  const alone = await open("missing/b", { nodes: [`${c.urls[0]}/`], token: "another link" });
  assert.equal(alone.error, 'there is no namespace "missing"');
});

test("another cluster at the same address has other documents", async () => {
  const c = await cluster();
  const list = await open("todo/a", { nodes: c.urls });
  list.add({ text: "old" });
  await until(list, () => list.state === "saved");
  c.kill(0);
  c.id = "beef";
  c.shelf.version = 1;
  c.shelf.documents.clear();
  c.edit("todo/a", ["+", 0, { _id: "x", _sig: "x", text: "new" }]);
  await c.revive(0);
  await until(list, () => texts(list) === "new");
  assert.deepEqual(list.lost.map((l) => [l.why, l.entries[0].text]), [["gone", "old"]]);
});

test("names and addresses that cannot be are refused at once", async () => {
  await assert.rejects(open("todo/.."), /is not a valid document name/);
  await assert.rejects(open("groceries"), /"groceries" is not a valid document name; use NAMESPACE\/ID/);
  await assert.rejects(open("a/b/c"), TypeError);
  await assert.rejects(open("a/b", { nodes: ["nowhere"] }), TypeError);
});
