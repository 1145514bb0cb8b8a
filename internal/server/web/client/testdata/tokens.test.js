// Documents that are opened with different tokens share one database. Each keeps its own token and its own errors.

import assert from "node:assert/strict";
import { after, test } from "node:test";

import { blank, edit } from "../copy.js";
import { databases, indexedDB } from "./indexeddb.js";
import { open } from "./script.js";
import { Cluster } from "./server.js";
import { until } from "./until.js";

Object.assign(globalThis, { indexedDB });
after(() => setTimeout(() => process.exit(), 50)); // the links keep looking for their nodes

/** Starts a node with tokens, and returns it with a function that opens its documents. */
async function start() {
  const c = await new Cluster().start(1);
  c.scopes = { scoped: "other", reader: "todo:read" };
  return { c, as: (/** @type {string} */ token, /** @type {string} */ name) => open(name, { nodes: c.urls, token }) };
}

test("the unsaved edits of a closed document are not sent with another document's token", async () => {
  const { c, as } = await start();
  const a = await as("admin", "missing/x");
  a.add({ t: 1 });
  a.close();
  const b = await as("scoped", "other/x");
  b.add({ t: 1 });
  await until(() => b.error || b.state === "saved");
  assert.equal(b.error, "");
  assert.deepEqual(c.used.filter((use) => use.startsWith("scoped missing")), []);
  const stored = JSON.stringify([...databases.get(`dmalloc ${c.urls[0]}`) ?? []]);
  assert.doesNotMatch(stored, /admin|scoped/, "tokens are not stored");
});

test("when every namespace is refused, each document shows its own refusal", async () => {
  const { as } = await start();
  const [a, b] = await Promise.all([as("scoped", "one/x"), as("scoped", "two/x")]);
  assert.match(a.error, /"one"/);
  assert.match(b.error, /"two"/);
});

test("a document that is opened after a refused one does not inherit the refusal", async () => {
  const { c, as } = await start();
  c.edit("other/x", ["+", 0, { _id: "x", _sig: "x" }]);
  const a = await as("scoped", "one/x");
  a.add({ t: 1 });
  a.close();
  const b = await as("scoped", "other/x");
  assert.deepEqual([b.error, b.state, b.entries.length], ["", "saved", 1]);
});

test("a reader of the same document does not send the editor's edits", async () => {
  const { c, as } = await start();
  const [reader, editor] = [await as("reader", "todo/x"), await as("admin", "todo/x")];
  for (let n = 1; n <= 5; n++) {
    editor.add({ n });
    await until(() => [reader, editor].every((list) => list.entries.length === n && list.state === "saved"));
  }
  assert.ok(!c.used.includes("reader todo/x PATCH"));
});

test("a reader's edit is refused, and the editor neither sends it nor shows the refusal", async () => {
  const { c, as } = await start();
  const [reader, editor] = [await as("reader", "todo/x"), await as("admin", "todo/x")];
  reader.add({ t: 1 });
  await until(() => reader.error);
  c.edit("todo/x", ["+", 0, { _id: "x", _sig: "x" }]);
  await until(() => editor.get("x"));
  assert.equal(editor.error, "");
  reader.discard();
  await until(() => editor.state === "saved");
  assert.ok(!c.used.includes("admin todo/x PATCH"));
});

test("opening a document with a new token saves the edits that the old token could not", async () => {
  const { c, as } = await start();
  const old = await as("reader", "todo/x");
  old.add({ t: 1 });
  await until(() => old.error);
  old.close();
  const renewed = await as("admin", "todo/x");
  assert.equal(renewed.error, "");
  await until(() => renewed.state === "saved");
  assert.equal(c.shelf.get("todo/x").entries.length, 1);
});

test("edits that were stored without a record of their token are saved by a token that may", async () => {
  const { c, as } = await start();
  const copy = edit(blank("todo/old"), [["+", 0, { _id: "x", _sig: "x" }]], Date.now());
  databases.set(`dmalloc ${c.urls[0]}`, new Map([[copy.name, { ...copy, unsaved: 1 }]]));
  assert.equal((await as("scoped", "other/x")).error, "");
  await as("admin", "todo/x");
  await until(() => c.shelf.get("todo/old"));
  assert.ok(!c.used.includes("scoped todo/old PATCH"));
});
