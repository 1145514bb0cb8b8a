// Uses a real cluster through the generated client. TestGeneratedClient builds and runs this program.
import assert from "node:assert/strict";
import { test } from "node:test";
import { api, events, ok, type Schemas } from "./client.js";

const raw = { bodySerializer: (body: unknown) => body, headers: { "Content-Type": "application/octet-stream" } };

/** Requests every listing, so that the middleware validates it. */
async function listEverything() {
  for (const path of [
    "/v1", "/v1/allocations", "/v1/names", "/v1/leases", "/v1/tables", "/v1/locks", "/v1/namespaces", "/v1/snapshots",
    "/v1/registers", "/v1/register-members", "/v1/jobs", "/v1/nodes", "/v1/companies", "/v1/leaders", "/v1/status",
    "/v1/picture", "/v1/origins", "/healthz", "/openapi.json",
  ] as const) {
    await ok(api.GET(path));
  }
}

await test("listings of an empty cluster", listEverything);

await test("memory and names", async () => {
  const { address } = await ok(api.POST("/v1/malloc", { body: { size: 100 } }));
  await ok(api.PUT("/v1/names/{name}", { params: { path: { name: "greeting" } }, body: { address } }));
  assert.equal((await ok(api.GET("/v1/names"))).names[0]?.address, address);

  const params = { path: { addr: "greeting" } };
  assert.ok((await ok(api.POST("/v1/memory/{addr}/cas", { params, body: { old: 0, new: "18446744073709551615" } }))).swapped);
  assert.equal((await ok(api.POST("/v1/memory/{addr}/add", { params, body: { delta: -1 } }))).old, "18446744073709551615");
  await ok(api.PUT("/v1/memory/{addr}", { params, body: new TextEncoder().encode("hello"), ...raw }));
  assert.equal(await ok(api.GET("/v1/memory/{addr}", { params: { ...params, query: { size: "5" } }, parseAs: "text" })), "hello");

  const allocation: Schemas["Allocation"] = await ok(api.GET("/v1/allocations/{addr}", { params }));
  assert.equal(allocation.blocks[0]?.size, 100);
  await ok(api.DELETE("/v1/allocations/{addr}", { params }));
});

await test("an idempotency key", async () => {
  const malloc = (key: string) => ok(api.POST("/v1/malloc", { params: { header: { "Idempotency-Key": key } }, body: { size: 8 } }));
  const { address } = await malloc("first");
  assert.equal((await malloc("first")).address, address);
  assert.notEqual((await malloc("second")).address, address);
});

await test("tables and transactions", async (t) => {
  const name = "accounts";
  const path = { name, key: "alice" };
  await ok(api.PUT("/v1/tables/{name}", { params: { path }, body: { keys: "text", type: { balance: "int" } } }));
  const row = await ok(api.PUT("/v1/tables/{name}/{key}", { params: { path, query: { ttl: "1h" } }, body: { balance: 100 } }));
  assert.deepEqual(await ok(api.GET("/v1/tables/{name}/{key}", { params: { path } })), { balance: 100 });
  const cached = await api.GET("/v1/tables/{name}/{key}", { params: { path, header: { "If-None-Match": `"${row.version}"` } } });
  assert.equal(cached.response.status, 304);

  const watch = events(await api.GET("/v1/tables/{name}", { params: { path, query: { watch: "true" } }, parseAs: "stream" }));
  t.after(watch.close);
  assert.equal((await watch.next("put", "TableRow")).key, "alice");
  await watch.next("ready", "EmptyEvent");

  const body: Schemas["TransactionRequest"] = {
    if: [{ table: name, key: "alice", version: row.version }],
    do: [
      { malloc: { size: 16, as: "log" } },
      { write: { address: "log", value: "moved" } },
      { add: { address: "log+8", delta: 1 } },
      { put: { table: name, key: "bob", value: { balance: 100 } } },
      { remove: { table: name, key: "alice" } },
    ],
  };
  assert.match((await ok(api.POST("/v1/transactions", { body }))).done[0]?.address ?? "", /^0x/);
  assert.equal((await watch.next("remove", "KeyRemovedEvent")).key, "alice");
  assert.equal((await api.POST("/v1/transactions", { body })).error?.error.code, "conflict");

  const page = await ok(api.GET("/v1/tables/{name}", { params: { path, query: { values: "true" } } }));
  assert.deepEqual(page.keys.map((k) => [k.key, k.value]), [["bob", { balance: 100 }]]);
  assert.equal((await ok(api.POST("/v1/tables/{name}/remove", { params: { path }, body: { prefix: "b" } }))).removed, 1);
});

await test("locks", async () => {
  const params = { path: { lock: "nightly" } };
  const { token } = await ok(api.POST("/v1/locks/{lock}", { params, body: { ttl: "10m", holder: "first" } }));
  const { error } = await api.POST("/v1/locks/{lock}", { params, body: { ttl: "10m" } });
  assert.deepEqual([error?.error.code, error?.error.holder], ["taken", "first"]);
  await ok(api.PUT("/v1/locks/{lock}", { params, body: { token, ttl: "10m" } }));
  const lock: Schemas["Lock"] = await ok(api.GET("/v1/locks/{lock}", { params }));
  assert.equal(lock.token, token);
  await ok(api.DELETE("/v1/locks/{lock}", { params: { ...params, query: { token } } }));
  assert.equal((await api.GET("/v1/locks/{lock}", { params })).error?.error.code, "missing");
});

await test("documents", async (t) => {
  const route = "/v1/documents/{ns}/{id}";
  const params = { path: { ns: "todo", id: "groceries" } };
  await ok(api.PUT("/v1/namespaces/{ns}", { params, body: { pager: "cluster" } }));
  await ok(api.PUT(route, { params, body: { entries: [{ _id: "a", _sig: "first", text: "milk" }] } }));
  const older: Schemas["Document"] = await ok(api.GET(route, { params }));
  assert.equal(older.entries[0]?.text, "milk");
  const { rev } = await ok(api.PUT(route, { params, body: older }));

  const watch = events(await api.POST("/v1/watch", { params: { query: { sync: "true" } }, body: { documents: [["todo/groceries", null, null]] }, parseAs: "stream" }));
  t.after(watch.close);
  assert.equal((await watch.next("document", "DocumentContentEvent")).document._hash, older._hash);

  const edit = (body: Schemas["DocumentEdit"]) => ok(api.PATCH(route, { params, body }));
  await edit({ rev, changes: [["M", { _id: "a", text: "oat milk" }], ["+", 1, { text: "eggs" }], ["NEXT_M", "tools"]] });
  const merged = await edit({ rev, changes: [["M", { _id: "a", text: "soy milk" }, "first"], [">", 0, "unknown"]] });
  assert.equal(merged.met?.[0]?.entry?.text, "oat milk");
  assert.equal(merged.dropped?.[0]?.[0], ">");

  const newer = await ok(api.GET(route, { params }));
  const diff = await ok(api.POST("/v1/document-tools/{tool}", { params: { path: { tool: "diff" } }, body: { from: older, to: newer } }));
  const commit = await ok(api.POST("/v1/document-tools/{tool}", { params: { path: { tool: "commit" } }, body: { older, newer } }));
  assert.deepEqual([diff.changes?.length, commit.document?.__changes?.length], [3, 3]);

  await ok(api.DELETE(route, { params }));
  assert.equal((await watch.next("gone", "DocumentGoneEvent")).name, "todo/groceries");
  const { id } = await ok(api.POST("/v1/documents/{ns}", { params, body: { _type: "hash", entries: { a: { done: true } } } }));
  assert.equal((await ok(api.GET("/v1/documents/{ns}", { params }))).documents[0]?.id, id);
});

await test("errors", async () => {
  const { data, error, response } = await api.POST("/v1/malloc", { body: { size: 0 } });
  const code: Schemas["ErrorCode"] | undefined = error?.error.code;
  assert.deepEqual([data, response.status, code], [undefined, 400, "invalid_argument"]);
});

await test("registers and snapshots", async () => {
  const params = { path: { addr: "1" } };
  await ok(api.POST("/write", { body: { addr: 1, value: "one" } }));
  assert.equal((await ok(api.GET("/read/{addr}", { params }))).value, "one");
  await ok(api.GET("/v1/registers/{addr}/place", { params }));
  const { id } = await ok(api.POST("/v1/snapshots", { body: { note: "typed" } }));
  assert.equal((await ok(api.GET("/v1/snapshots/{id}", { params: { path: { id } } }))).note, "typed");
});

await test("the cluster view", async (t) => {
  const watch = events(await api.GET("/v1/picture/watch", { parseAs: "stream" }));
  t.after(watch.close);
  assert.equal((await watch.next("state", "ClusterView")).nodes.length, 3);
  await ok(api.POST("/v1/malloc", { body: { size: 100_000 } }));
  while (!(await watch.next("change", "ClusterViewPatch")).companies);
});

await test("listings of a cluster with data", listEverything);
