// How many edits a page sends at once.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { setImmediate as settle } from "node:timers/promises";

import { Budget } from "../budget.js";
import { open } from "./script.js";
import { Cluster } from "./server.js";
import { until } from "./until.js";

after(() => setTimeout(() => process.exit(), 50).unref()); // the links go on looking for their nodes

/**
 * Sends 40 requests, of which all that are in flight end together. Returns how many were in flight in each round.
 * @param {import("node:test").TestContext} t
 * @param {number} duration of a round, in milliseconds
 */
async function rounds(t, duration) {
  let now = 0;
  t.mock.method(performance, "now", () => now);
  const budget = new Budget();
  /** @type {((value: unknown) => void)[]} */
  const inFlight = [];
  for (let i = 0; i < 40; i++) {
    budget.spend(100_000, () => new Promise((resolve) => inFlight.push(resolve)));
  }

  const counts = [];
  for (await settle(); inFlight.length; await settle()) {
    counts.push(inFlight.length);
    now += duration;
    inFlight.splice(0).forEach((end) => end(undefined));
  }
  return counts;
}

test("large requests cross a slow link one at a time", async (t) => {
  assert.deepEqual(await rounds(t, 1500), Array(40).fill(1));
});

test("the number of requests doubles on a fast link", async (t) => {
  assert.deepEqual(await rounds(t, 20), [1, 1, 2, 4, 8, 16, 8]);
});

test("a failed request makes room for the next", async () => {
  const budget = new Budget();
  const failed = budget.spend(100_000, () => Promise.reject(new Error("lost")));
  const next = budget.spend(100_000, async () => "sent");
  await assert.rejects(failed, /lost/);
  assert.equal(await next, "sent");
});

test("a small edit passes the large ones that wait", async (t) => {
  const cluster = await new Cluster().start(1);
  t.after(() => cluster.stop());
  const lists = await Promise.all(["a", "b", "c", "small"].map((id) => open(`todo/${id}`, { nodes: cluster.urls })));
  const [small] = lists.slice(-1);

  const link = Promise.withResolvers();
  const { fetch } = globalThis;
  let large = 0;
  t.mock.method(globalThis, "fetch", async (/** @type {string} */ url, /** @type {RequestInit} */ options) => {
    if (options.method === "PATCH" && !url.endsWith("/small")) {
      large++;
      await link.promise;
    }
    return fetch(url, options);
  });

  lists.forEach((list) => list.add({ text: list === small ? "milk" : "x".repeat(100_000) }));
  await until(() => large > 0 && !small.unsaved.length);
  assert.equal(large, 1);
  link.resolve(undefined);
  await until(() => lists.every((list) => !list.unsaved.length));
});
