// The schedule of the Raft animation.

import assert from "node:assert/strict";
import { test } from "node:test";

import { lagText, logCell, reach, seat } from "../raft.js";
import { caption, flying, mostEvents, Replay, waited } from "../replay.js";
import { kept } from "../state.js";

/** @typedef {import("../replay.js").RaftEvent} RaftEvent */
/** @typedef {import("../replay.js").Report} Report */

/**
 * @param {number} at_ms
 * @param {number} node
 * @param {string} kind
 * @param {Partial<RaftEvent>} [more]
 * @returns {RaftEvent}
 */
const local = (at_ms, node, kind, more) => ({ at_ms, node, kind, term: 2, index: 0, count: 0, commit: 0, ...more });

/**
 * The two events of a message that takes 0.1 ms.
 * @param {number} at
 * @param {number} from
 * @param {number} to
 * @param {string} kind
 * @param {Partial<RaftEvent>} [more]
 */
const message = (at, from, to, kind, more) => [local(at, from, kind, { way: "sent", from, to, ...more }), local(at + 0.1, to, kind, { way: "received", from, to, ...more })];

/**
 * @param {number} node
 * @param {Partial<Report>} [more]
 * @returns {Report}
 */
const report = (node, more) => ({ node, role: node === 0 ? "leader" : "follower", term: 2, vote: 0, commit: 8, first: 1, last: 8, entries: [{ index: 8, term: 2, text: "write" }], silent_ms: 100, ...more });

/**
 * @param {Replay} replay
 * @param {number} at_ms
 * @param {RaftEvent[]} events
 * @param {Report[]} [replicas] as reported in the last 5 ms
 */
function play(replay, at_ms, events, replicas) {
  replay.add({ at_ms, company: 1, election_ms: 3000, events, logs: replicas && { from_ms: at_ms - 5, at_ms, replicas } });
  return replay;
}

/** Three replicas, as reported at time 1000. */
const company = (delay = 0) => play(new Replay(() => delay), 1000, [], [report(0), report(1), report(2)]);

/**
 * @param {Replay} replay
 * @param {number} at
 */
function scene(replay, at) {
  const s = replay.scene(at);
  assert.ok(s, `nothing was recorded at ${at}`);
  return s;
}

const nine = { index: 9, count: 1 };
const write = [...message(1100, 0, 1, "append", nine), local(1100.2, 0, "sync", nine), local(1100.3, 1, "sync", nine), ...message(1100.4, 1, 0, "ack", { index: 9 }), local(1100.6, 0, "commit", nine)];

test("a write shows its causes before their effects", () => {
  const replay = play(company(), 1200, write);
  const shown = (/** @type {number} */ flights) => {
    const s = scene(replay, 1100 + flights * flying.other);
    return [s.flights.map((f) => caption(f.event)).join(), ...s.replicas.map((r) => logCell(r, 9).text)];
  };
  assert.deepEqual(shown(-0.1), ["", "", "", ""]);
  assert.deepEqual(shown(0.5), ["append 9", "2?", "", ""]);
  assert.deepEqual(shown(1.5), ["ack 9", "2?", "2?", ""]);
  assert.deepEqual(shown(2.5), ["", "2", "2?", ""]);
  assert.deepEqual(scene(replay, 3000).notes.map((n) => n.text), ["n0 stores entry 9", "n1 stores entry 9", "n0 commits entry 9"]);
});

test("steps visit each stage of a write, in both directions", () => {
  const replay = play(company(), 1200, write);
  const stops = [];
  for (let at = replay.step(1000, 1); at !== undefined; at = replay.step(at, 1)) {
    stops.push(at);
  }
  assert.deepEqual(stops.map((at) => Math.round(((at - 1100) / flying.other) * 2)), [0, 1, 2, 3, 4]);
  assert.equal(replay.step(stops[3], -1), stops[2]);
});

test("an election goes through the roles, and counts the votes that arrived", () => {
  const three = { term: 3 };
  const replay = play(company(), 4300, [local(4200, 1, "timeout"), ...message(4200.1, 1, 2, "prevote", three), ...message(4200.3, 2, 1, "prevote_reply", three),
    local(4200.5, 1, "sync_vote", { term: 3, other: 1 }), ...message(4200.6, 1, 2, "vote", three), local(4200.8, 2, "sync_vote", { term: 3, other: 1 }),
    ...message(4200.9, 2, 1, "vote_reply", three), local(4201.1, 1, "leader", { term: 3, other: 1 })]);
  const roles = [0.5, 2.5, 3.5, 4.5].map((n) => scene(replay, 4300 + (n - 0.2) * flying.other).replicas.slice(1).map((r) => `${r.role} ${r.term} ${r.vote} [${r.grants}]`).join("; "));
  assert.deepEqual(roles, ["pre-candidate 2 0 [1]; follower 2 0 []", "candidate 3 1 [1]; follower 2 0 []", "candidate 3 1 [1]; follower 3 1 []", "leader 3 1 [1,2]; follower 3 1 []"]);
});

test("what happened clearly later is shown later, even without a causal link", () => {
  const replay = play(company(), 1400, [...write, local(1300, 2, "timeout")]);
  assert.deepEqual(replay.notes.slice(-2).map((n) => [n.text, n.happened]), [["n0 commits entry 9", 1100.6], ["n2 times out, and asks for pre-votes", 1300]]);
});

test("only a message from a current leader restarts a timer", () => {
  const replay = play(company(), 2100, [...message(2000, 0, 1, "heartbeat"), ...message(2000, 0, 2, "heartbeat", { term: 1 })].sort((a, b) => a.at_ms - b.at_ms));
  const timers = (/** @type {number} */ at) => scene(replay, at).replicas.slice(1).map((r) => Math.round(r.timer));
  assert.deepEqual(timers(2000 + flying.heartbeat / 2), [900, 900]);
  assert.deepEqual(timers(2001 + flying.heartbeat), [2000, 900]);
});

test("a timer does not run further than it really did while the display is behind", () => {
  const replay = play(company(), 1200, [...write, ...message(1101, 0, 2, "append", nine)]);
  const at = 1100 + 2.5 * flying.other; // the append to node 2 is still under way
  assert.equal(Math.round(waited(scene(replay, at).replicas[2], at)), 201);
});

test("a message arrives only if its receiver has recorded it", () => {
  const [sent] = message(1100, 0, 1, "append", nine);
  const [other] = message(1100, 0, 2, "append", nine);
  const replay = play(company(), 1200, [sent, other, { ...other, way: "dropped" }]);
  assert.deepEqual(scene(replay, 1300).flights.map((f) => [f.fate, reach(f) < 1]), [["unknown", true], ["dropped", true]]);
  assert.deepEqual(scene(replay, 3000).replicas.map((r) => r.last), [8, 8, 8]);
});

test("on a slow link, each heartbeat is matched with its own arrival", () => {
  const events = [1100, 1700, 2300].flatMap((at) => message(at, 0, 1, "heartbeat").map((e, i) => ({ ...e, at_ms: at + i * 1000 })));
  const replay = play(company(1000), 3400, events.sort((a, b) => a.at_ms - b.at_ms));
  assert.deepEqual(replay.flights.map((f) => [f.start, f.end]), [[1100, 2100], [1700, 2700], [2300, 3300]]);
});

test("an overwritten entry is replaced, and the past keeps it", () => {
  const lonely = report(0, { last: 10, entries: [8, 9, 10].map((index) => ({ index, term: 2 })) });
  const replay = play(new Replay(), 1000, [], [lonely, report(1, { role: "leader", term: 3, last: 10, commit: 10, entries: [{ index: 9, term: 3 }, { index: 10, term: 3 }] })]);
  play(replay, 1200, [local(1100, 0, "sync", { term: 3, index: 10, count: 2, replaced: 10 })]);
  const log = (/** @type {number} */ at) => [7, 8, 9, 10, 11].map((i) => logCell(scene(replay, at).replicas[0], i).text);
  assert.deepEqual(log(1050), ["·", "2", "2?", "2?", ""]);
  assert.deepEqual(log(1150), ["·", "2", "3?", "3?", ""]);
  assert.match(scene(replay, 1150).notes[0].text, /n0 discards entries 9 to 10/);
});

test("a report does not undo the events that overtook it, but a later one corrects them", () => {
  const replay = play(company(), 1101, [local(1100, 1, "sync", nine)], [report(0), report(1), report(2)]);
  assert.equal(scene(replay, 1200).replicas[1].last, 9);
  play(replay, 2000, [], [report(0, { state: "dead", last: 0 }), report(1, { last: 12 })]);
  assert.deepEqual(scene(replay, 2000).replicas.map((r) => [r.node, r.last, r.unreachable]), [[0, 8, true], [1, 12, false]]);
});

test("nothing is shown for a time that was not recorded", () => {
  const replay = play(company(), 60_000, []);
  assert.deepEqual([999, 1000, 30_000, 60_000].map((at) => replay.scene(at) !== null), [false, true, false, true]);
});

test("under load, the lag and the memory stay bounded", () => {
  const replay = company();
  let at = 1000;
  while (at < 40_000) {
    const events = [];
    for (let i = 0; i < 100; i++, at++) {
      events.push(...message(at, 0, 1, "append", { index: at, count: 1 }), ...message(at + 0.5, 1, 0, "ack", { index: at }));
    }
    play(replay, at, events);
  }
  assert.ok(replay.flights.every((f) => f.start >= f.event.at_ms && f.end - f.event.at_ms <= 2 * flying.lag + 1));
  assert.ok(replay.size <= mostEvents);
  play(replay, at + 2 * kept.ms, []);
  assert.deepEqual([replay.frames.length, replay.flights.length, replay.pending.size, replay.states.get(1)?.length], [1, 0, 0, 1]);
});

test("up to nine replicas fit the diagram without touching", () => {
  for (let n = 1; n <= 9; n++) {
    const seats = Array.from({ length: n }, (_, i) => seat(i, n));
    assert.ok(seats.every((p) => p.y >= 40 && p.y <= 340 && p.x >= 140 && p.x <= 500), `${n} replicas`);
    assert.ok(seats.every((p, i) => seats.slice(i + 1).every((q) => Math.hypot(p.x - q.x, p.y - q.y) > 80)), `${n} replicas`);
  }
});

test("the panel's time waits for the messages that it has slowed down", () => {
  const replay = play(company(), 1200, [...write, ...message(1100.7, 0, 2, "append", { commit: 9 })]);
  const cut = 1150; // after all messages have really arrived
  assert.equal(scene(company(), 2000).happened, 1000, "while their frame is late");
  play(replay, 3000, []);
  for (let at = 1100; at < 3000; at += 10) {
    const s = scene(replay, at);
    assert.ok(s.flights.length > 0 ? s.happened < cut : s.happened === at, `at ${at}, the panel shows ${s.happened}`);
  }
  const lag = (/** @type {number} */ at) => lagText(at - scene(replay, at).happened);
  assert.deepEqual([1200, 2400, 2500].map(lag), ["", "slow motion: 1 s behind the rest of the page", ""]);
});

test("a message on a slow link does not hold the panel's time back", () => {
  const replay = play(company(2000), 1200, message(1100, 0, 1, "append", nine).slice(0, 1));
  assert.equal(scene(play(replay, 3000, []), 2500).happened, 2500);
});

test("during a hold, a candidacy begins with its own vote, and the clients' retries are left out", () => {
  const replay = new Replay();
  const events = [local(10, 1, "timeout"), local(20, 1, "sync_vote", { term: 3, other: 1 }), local(30, 1, "request", { way: "received", to: 1, detail: "WRITE" }),
    local(40, 1, "vote", { way: "sent", from: 1, to: 2, term: 2 })];
  replay.add({ at_ms: 50, company: 1, election_ms: 3000, events, logs: { from_ms: 0, at_ms: 1, held: true, replicas: [report(1)] } });
  assert.deepEqual(replay.notes.map((n) => n.text), ["n1 times out, and asks for pre-votes", "n1 becomes a candidate in term 3, and asks for votes"]);
  assert.equal(replay.latest(1).term, 3);
});
