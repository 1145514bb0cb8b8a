// The parts of the page that need no browser.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { bytes, count, generation, rough, span } from "../dom.js";
import { labelPlace, letterWidth, line, path, place, placeSegments, wrapLabel } from "../layout.js";
import { single } from "../save.js";
import { apply, History, kept, summary } from "../state.js";
import { others } from "../stream.js";

const changes = JSON.parse(readFileSync(new URL("changes.json", import.meta.url), "utf8"));

test("changes as Go makes them give the states as Go has them", () => {
  let state = changes.first;
  for (const step of changes.steps) {
    const before = structuredClone(state);
    const next = apply(state, step.change);
    assert.deepEqual(next, step.state);
    assert.deepEqual(state, before, "the state before must stay as it was: the past shows it");
    state = next;
  }
});

test("what did not change is the same object", () => {
  const next = apply(changes.first, { nodes: { [changes.first.nodes[1].id]: { ops: 77 } } });
  assert.equal(next.nodes[0], changes.first.nodes[0]);
  assert.notEqual(next.nodes[1], changes.first.nodes[1]);
  assert.equal(next.companies, changes.first.companies);
});

/** @param {number} ms */
const at = (ms, ops = 0, state = "healthy") => ({ ...changes.first, at_ms: ms, ops, state });

test("the past has ten minutes, and no more moments than it may", () => {
  const history = new History();
  for (let i = 0; i < 900; i++) {
    history.add(at(i * 1000), null);
  }
  assert.equal(history.moments[0].at, 899_000 - kept.ms);
  assert.equal(history.index(0), 0);
  assert.equal(history.moments[history.index(600_500)].at, 600_000);
  assert.equal(history.index(Infinity), history.moments.length - 1);
  for (let i = 0; i < 2 * kept.moments; i++) {
    history.add(at(900_000 + i), null);
  }
  assert.equal(history.moments.length, kept.moments);
  history.add({ ...at(0), cluster: "another" }, null);
  assert.equal(history.moments.length, 1);
});

test("a saved past is the past", () => {
  const history = new History();
  history.add(changes.first, null);
  for (const step of changes.steps) {
    history.add(apply(/** @type {any} */ (history.moments.at(-1)).state, step.change), step.change);
  }
  history.moments.shift();
  const again = History.unpack(JSON.parse(JSON.stringify(history.pack())));
  assert.deepEqual(again.moments.map((m) => m.state), history.moments.map((m) => m.state));
});

test("a file of its own has one script, and data cannot end it", () => {
  const html = readFileSync(new URL("../index.html", import.meta.url), "utf8");
  const file = single(html, "b{}", "run($&, `</script><script>`)", [{ text: "</script><script>alert(1)</script>$&" }], "abc");
  assert.equal(file.match(/<\/script/g)?.length, 2);
  assert.ok(file.includes("run($&, `<\\/script><script>`)"));
  assert.ok(!file.includes("alert(1)</script>"));
  assert.ok(!/(src|href)="(?!data:|#)/.test(file), "it must load nothing");
  const data = /id="recording">(.*)<\/script>/.exec(file)?.[1] ?? "";
  assert.deepEqual(JSON.parse(data), [{ text: "</script><script>alert(1)</script>$&" }]);
});

test("operations and the worst state, by parts of time", () => {
  const moments = [at(0, 5), at(1000, 9, "unavailable"), at(1500, 3), at(60_000, 1)].map((state) => ({ at: state.at_ms, state, change: null }));
  const sums = summary(moments, 0, 100_000, 100);
  assert.deepEqual(sums[0], { ops: 5, state: "healthy" });
  assert.deepEqual(sums[1], { ops: 9, state: "unavailable" });
  assert.deepEqual(sums[5], { ops: 3, state: "healthy" });
  assert.equal(sums[40].state, null, "nobody looked");
  assert.equal(sums[62].ops, 1);
});

test("another node's page is looked for where it can be", () => {
  const state = { ...changes.first, nodes: [
    { id: 0, state: "alive", http: "127.0.0.1:8000" },
    { id: 1, state: "dead", http: "127.0.0.1:8001" },
    { id: 2, state: "silent", http: "127.0.0.1:8002" },
    { id: 3, state: "alive", http: "0.0.0.0:8003" },
    { id: 4, state: "alive" },
    { id: 5, state: "alive", http: "[::1]:8005" },
  ] };
  const here = { protocol: "http:", host: "127.0.0.1:8000", hostname: "127.0.0.1" };
  assert.deepEqual(others(state, here).map((n) => n.origin), ["http://127.0.0.1:8003", "http://[::1]:8005", "http://127.0.0.1:8002"]);
  assert.deepEqual(others(undefined, here), []);
  assert.deepEqual(others(state, { protocol: "https:", host: "heap.example", hostname: "heap.example" }), [], "behind a proxy");
});

test("every node has a place of its own, inside the figure", () => {
  for (const n of [1, 2, 3, 5, 12, 24, 25, 60, 300]) {
    const nodes = Array.from({ length: n }, (_, id) => ({ id, host: `host ${id % 5}` }));
    for (const layout of [place(nodes), place(nodes, true)]) {
    const points = [...layout.at.values()];
    assert.equal(points.length, n);
    for (const [i, p] of points.entries()) {
      assert.ok(p.x >= layout.radius && p.x <= layout.width - layout.radius && p.y >= layout.radius && p.y <= layout.height - layout.radius, `${n} nodes: ${JSON.stringify(p)}`);
      for (const q of points.slice(i + 1)) {
        assert.ok(Math.hypot(p.x - q.x, p.y - q.y) > 2 * layout.radius, `${n} nodes: two touch`);
      }
    }
    const l = n > 1 ? line(layout, 0, n - 1) : null;
    assert.ok(n === 1 || (l && !/NaN|undefined/.test(path(l, true) + path(l, false))));
    assert.equal(line(layout, 0, n), null);
    }
  }
});

test("the segments of a bar are to scale, and a run is filled to the share that is not free", () => {
  const segments = [{ length: 128, kind: "hole", free: 128 }, { length: 16, kind: "block" }, { length: 256, kind: "block", run: true, free: 64 }];
  const placed = placeSegments({ start: "0x500000001000", length: 512, segments });
  assert.deepEqual(placed.map(({ address, left, width, filled }) => [address, left, width, filled]), [
    ["0x500000001000", 0, 25, 0],
    ["0x500000001080", 25, 3.125, 100],
    ["0x500000001090", 28.125, 50, 75],
  ]);
  assert.deepEqual(placeSegments({ start: "0x0", length: 512, segments: [] }), []);
});

test("labels stay inside the figure", () => {
  const text = "master, leads directory, 10, 11, 12, 13";
  for (const n of [1, 2, 3, 4, 5, 8, 12, 20, 24]) {
    const nodes = Array.from({ length: n }, (_, id) => ({ id }));
    for (const layout of [place(nodes), place(nodes, true)]) {
      for (const point of layout.at.values()) {
        const label = labelPlace(point, layout);
        const lines = wrapLabel(text, label.letters);
        const width = Math.max(...lines.map((l) => l.length)) * letterWidth;
        const left = point.x + label.x - width * ({ start: 0, middle: 0.5 }[label.anchor] ?? 1);
        assert.equal(lines.join(" "), text);
        assert.ok(left >= 0 && left + width <= layout.width && point.y + label.y + 15 * lines.length <= layout.height, `${n} nodes: ${JSON.stringify([point, lines])}`);
      }
    }
  }
});

test("terms and versions show their generation", () => {
  assert.deepEqual([7, 4294967298].map((n) => generation(n, "term")), ["7", "1:2"]);
  assert.deepEqual(["812", "1099511627793", "18446744073709551615"].map((n) => generation(n, "index")), ["812", "1:17", "16777215:1099511627775"]);
});

test("numbers as people read them", () => {
  assert.deepEqual([0, 7, 999, 1000, 18_240, 999_999, 3.1e6].map(rough), ["0", "7", "999", "1k", "18.2k", "1M", "3.1M"]);
  assert.deepEqual([0, 900, 1024, 222_298_112, 1 << 30].map(bytes), ["0 B", "900 B", "1 KiB", "212 MiB", "1 GiB"]);
  assert.deepEqual([0.42, 50, 1000, 3000, 90_000, 7_200_000].map(span), ["0.4 ms", "50 ms", "1 s", "3 s", "2 min", "2 h"]);
  assert.deepEqual([count(1, "node"), count(2, "node")], ["1 node", "2 nodes"]);
});
