// Waits for a condition that no event announces.

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";

/** The limit only ends a test that hangs. It counts polls instead of seconds, so that a slow machine gets more time. */
const maxPolls = 30_000;

/** @param {() => unknown} done */
export async function until(done) {
  for (let polls = 0; !done(); polls++) {
    assert.ok(polls < maxPolls, `gave up waiting for ${done}`);
    await sleep(2);
  }
}
