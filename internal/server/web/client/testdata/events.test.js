import assert from "node:assert/strict";
import { test } from "node:test";

import { EventParser } from "../events.js";
import { awkward, seeded } from "./random.js";

/**
 * @param {Uint8Array} bytes
 * @param {() => number} size of the next chunk
 */
function parse(bytes, size) {
  const parser = new EventParser();
  const events = [];
  for (let at = 0; at < bytes.length; ) {
    events.push(...parser.push(bytes.subarray(at, (at += size()))));
  }
  return events;
}

test("fields are read as the HTML standard says, in chunks of every size", () => {
  /** @type {[string, string[][]][]} */
  const cases = [
    ["\ufeffdata: a\n\n\ufeffdata: b\n\n", [["message", "", "a"]]],
    ["event: x\r\nid: 7\r\ndata: a\r\n\r\n: comment\n\ndata:b\rdata:  c\r\r", [["x", "7", "a"], ["message", "7", "b\n c"]]],
    ["data\n\ndata\ndata\n\n", [["message", "", ""], ["message", "", "\n"]]],
    ["event: x\n\ndata: a\n\n", [["message", "", "a"]]],
    ["id: 1\nid: 2\0\nretry: 5\nData: no\ndata : no\ndata: a: b\n\nid\ndata: c\n\n", [["message", "1", "a: b"], ["message", "", "c"]]],
    ["data: unfinished\n", []],
  ];
  for (const [text, want] of cases) {
    for (let size = 1; size <= text.length; size++) {
      assert.deepEqual(parse(Buffer.from(text), () => size).map((e) => [e.kind, e.id, e.data]), want, `${JSON.stringify(text)} in chunks of ${size}`);
    }
  }
});

test("events come back as they were written, whatever their characters, line ends and chunks", () => {
  for (let seed = 0; seed < 1000; seed++) {
    const random = seeded(seed);
    const text = () => Array.from({ length: random(5) }, () => awkward[random(awkward.length)]).join("");
    const want = Array.from({ length: random(5) }, (_, i) => ({ kind: `k${text()}`, id: String(i), data: Array.from({ length: 1 + random(3) }, text).join("\n") }));
    const lines = want.flatMap((e) => [`:${text()}`, `event: ${e.kind}`, `id: ${e.id}`, ...e.data.split("\n").map((line) => `data: ${line}`), ""]);
    const end = ["\n", "\r", "\r\n"][random(3)];
    assert.deepEqual(parse(Buffer.from(lines.map((line) => line + end).join("")), () => random(8)), want, `seed ${seed}`);
  }
});

test("arbitrary bytes give the same events in any chunks", () => {
  const pieces = ["data", "event", "id", "\n", "\n", "\r", ...awkward].map((text) => Buffer.from(text));
  for (let seed = 0; seed < 1000; seed++) {
    const random = seeded(seed);
    const bytes = Buffer.concat(Array.from({ length: 80 }, () => (random(8) ? pieces[random(random(2) ? 6 : pieces.length)] : Uint8Array.of(random(256)))));
    assert.deepEqual(parse(bytes, () => random(5)), parse(bytes, () => bytes.length), `seed ${seed}`);
  }
});
