// The page: hears of the cluster, and has the parts draw what is new. Next: state.js, which knows what there is to draw.

import { Breaker } from "./breaker.js";
import { packRecording, unpackRecording } from "./carry.js";
import { AddressSpace, Matrix } from "./companies.js";
import { DataBrowser, reason } from "./data.js";
import { attribute, byId, clock, count, icon, make, prose, rough, Rows, say, span } from "./dom.js";
import { Figure } from "./figure.js";
import { RaftPanel } from "./raft.js";
import { download, recording, save } from "./save.js";
import { apply, History } from "./state.js";
import { answers, ask, others, Refusal, watch } from "./stream.js";
import { Timeline } from "./timeline.js";

/** @typedef {import("./state.js").State} State */
/** @typedef {import("./state.js").Event} ClusterEvent */

const old = recording();
const history = old?.history ?? new History();
const timeline = new Timeline(history, draw);
const figure = new Figure(byId("figure"), byId("figure-table"), select);
const breaker = new Breaker(byId("breaker"), async (method, path, body) => (await ask(token, method, path, body)).json(), select);
const raft = new RaftPanel(timeline, select, draw, async (method, path, body, key) => (await ask(token, method, path, body, undefined, key)).json().catch(() => null), breaker);
const matrix = new Matrix(byId("companies"), byId("marks"));
const space = new AddressSpace(byId("space"), byId("space-legend"), look);
const dataBrowser = new DataBrowser(byId("data"), (path) => ask(token, "GET", path));
/** @type {Rows<ClusterEvent, HTMLLIElement>} */
const events = new Rows(byId("events"), (e) => make("li", {}, make("button", { type: "button", title: "Show the cluster at this moment", click: () => timeline.go(e.at_ms) }, clock(e.at_ms, true)), " ", make("span")), (li, e) => {
  attribute(li, "class", e.kind);
  li.lastElementChild?.replaceChildren(...prose(e.text));
});

let token = "";
let selected = -1;
let tables = false;
let theme = "auto";
const viewChoice = /** @type {HTMLSelectElement} */ (byId("view"));
/** Whether the stream runs, and what else there is to say of it. */
let live = false;
let excuse = "";
/** When the page last heard of the cluster, by its own clock. */
let lately = 0;

/** Whether the newest state is out of date. A node sends one every second, and less often with more than 100 nodes. */
function stale() {
  const state = history.moments.at(-1)?.state;
  return !old && state !== undefined && (!live || performance.now() - lately > 700 + Math.max(1000, 10 * state.nodes.length));
}

/** @param {number} node */
function select(node) {
  selected = node;
  draw();
}

let waiting = false;

/** Draws once for all that changes until the next frame. */
function draw() {
  if (!waiting) {
    waiting = true;
    requestAnimationFrame(() => {
      waiting = false;
      paint();
    });
  }
}

function paint() {
  const moment = timeline.moment();
  const outdated = stale();
  if (moment) {
    const state = moment.state;
    const now = timeline.at === null;
    if (byId("main").hidden) {
      byId("main").hidden = byId("foot").hidden = false;
      performance.mark("picture");
      if (state.learn && raft.company === null && !old) {
        raft.open(1);
      }
    }
    header(now && outdated ? { ...state, verdict: `as of ${clock(state.at_ms)}: ${state.verdict}` } : state, now && outdated);
    figure.show(state, selected, now && live && !outdated);
    if (live) {
      raft.follow(token, viewChoice.value);
    }
    raft.show(selected);
    matrix.show(state, selected, tables);
    space.show(state);
    breaker.show(state, selected, old ? "saved" : now ? "live" : "past");
    // The newest first, so that it is seen without scrolling.
    events.show([...state.events].reverse(), (e) => e.id);
    byId("look").hidden = Boolean(old);
    byId("data").hidden = Boolean(old);
    if (live && now) {
      dataBrowser.show(state);
    }
    timeline.draw();
  }
  document.body.classList.toggle("past", timeline.at !== null);
  document.body.classList.toggle("stale", outdated);
  const link = outdated ? `no update for ${Math.round((performance.now() - lately) / 1000)} s` : "live";
  say(byId("link-state"), old ? `recorded ${new Date(history.moments.at(-1)?.at ?? 0).toLocaleString()}` : live ? link : excuse || "connecting");
  attribute(byId("link-state"), "data-live", live && !outdated);
}

/**
 * @param {State} state
 * @param {boolean} outdated
 */
function header(state, outdated) {
  const badge = byId("health");
  const health = outdated ? "unknown" : state.state;
  if (badge.dataset.state !== health) {
    badge.dataset.state = health;
    badge.replaceChildren(outdated ? "?" : icon(health), ` ${health}`);
    document.title = `${health}: dmalloc`;
    const colour = { healthy: "%232e8b57", degraded: "%23c77700", unavailable: "%23c62828", unknown: "gray" }[health];
    attribute(/** @type {Element} */ (document.querySelector("link[rel=icon]")), "href", `data:image/svg+xml,<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 16 16'><circle cx='8' cy='8' r='7' fill='${colour}'/></svg>`);
  }
  const partial = state.partial ?? (state.own ? "only the view of the node that serves this page" : "");
  say(byId("partial"), partial);
  byId("partial").hidden = partial === "";
  const words = byId("words");
  if (words.dataset.verdict !== state.verdict) {
    words.dataset.verdict = state.verdict;
    const begin = `${state.state}: `;
    words.replaceChildren(...prose(state.verdict.startsWith(begin) ? state.verdict.slice(begin.length) : state.verdict));
  }
  const alive = state.nodes.filter((n) => n.state === "alive").length;
  const figures = [["nodes", alive === state.nodes.length ? String(alive) : `${alive} of ${state.nodes.length}`], ["ops/s", rough(state.ops)], ["p99", state.p99_us ? span(state.p99_us / 1000) : "-"]];
  const list = byId("figures");
  if (list.childElementCount === 0) {
    list.append(...figures.map(([name]) => make("div", {}, make("dt", {}, name), make("dd"))));
  }
  figures.forEach(([, value], i) => say(list.children[i].children[1], outdated ? "?" : value));
  const box = byId("warnings");
  const all = state.warnings.join("\n");
  box.hidden = all === "";
  if (box.dataset.all !== all) {
    box.dataset.all = all;
    box.replaceChildren(...state.warnings.map((text) => make("li", {}, ...prose(text))));
  }
}

/** @param {string} text what stands above the figures until something else does; "" for nothing */
function notice(text) {
  const box = byId("notice");
  box.hidden = text === "";
  box.replaceChildren(...prose(text));
}

// What is read aloud: the verdict and the last event, at most every two seconds.
let spoken = "";
let heard = -1;
setInterval(() => {
  const state = live ? history.moments.at(-1)?.state : undefined;
  const event = state?.events.at(-1);
  if (!state) {
    return;
  }
  const words = [state.verdict !== spoken && [state.partial, state.verdict].filter(Boolean).join(". "), event && heard >= 0 && event.id > heard && event.text].filter(Boolean).join(". ");
  spoken = state.verdict;
  heard = event?.id ?? 0;
  if (words) {
    say(byId("says"), words);
  }
}, 2000);

// Hearing of the cluster.

/** @type {AbortController | null} */
let listening = null;

setInterval(() => {
  if (stale()) {
    draw();
  }
}, 200);

/** Follows the cluster until the page is hidden. */
async function follow() {
  if (listening || document.hidden || old) {
    return;
  }
  const mine = (listening = new AbortController());
  let failures = 0;
  while (!mine.signal.aborted) {
    let number = 0;
    try {
      await watch(token, `v1/picture/watch?view=${viewChoice.value}`, mine.signal, (m) => {
        const before = history.moments.at(-1);
        if (m.kind === "state") {
          history.add({ ...JSON.parse(m.data), ...(viewChoice.value === "node" && { own: true }) }, null);
        } else if (m.kind !== "change" || !before) {
          return;
        } else if (m.id !== number + 1) {
          throw new Error("an update was lost");
        } else {
          const change = JSON.parse(m.data);
          history.add(apply(before.state, change), change);
        }
        number = m.id;
        failures = 0;
        lately = performance.now();
        if (!live) {
          live = true;
          notice("");
        }
        draw();
      }, () => 6000 + 20 * (history.moments.at(-1)?.state.nodes.length ?? 0));
    } catch (error) {
      if (mine.signal.aborted) {
        break;
      }
      live = false;
      if (error instanceof Refusal && error.status === 401) {
        await askToken(token ? "This token is not valid." : "");
        continue;
      }
      if (error instanceof Refusal && error.status === 403 && token) { // it is limited to documents
        await askToken(error.message);
        continue;
      }
      excuse = "not connected";
      draw();
      if (error instanceof Refusal) {
        notice(error.message);
      } else if (++failures > 1 || !(await answers(location.origin, 1000).then(() => true, () => false))) {
        await move();
      }
      await new Promise((resolve) => setTimeout(resolve, Math.min(5000, 200 * 2 ** failures)));
    }
  }
}

function hide() {
  listening?.abort();
  listening = null;
  live = false;
  raft.stop();
}

/** Ends the page's hold when the page is closed, because nobody is left to step through it. */
function endOwnHold() {
  const id = raft.stepper.ownHold;
  if (id > 0) {
    raft.stepper.ownHold = 0;
    const headers = { ...(token && { Authorization: `Bearer ${token}` }) };
    fetch(`v1/faults/${id}`, { method: "DELETE", headers, keepalive: true }).catch(() => {}); // it may have expired
  }
}

/** Goes to the page of another node, if one answers. */
async function move() {
  const all = others(history.moments.at(-1)?.state, location);
  notice(all.length > 0 ? "The node that serves this page is unreachable. Looking for another node …" : "The node that serves this page is unreachable. The page will reconnect automatically.");
  try {
    const origin = await Promise.any(all.slice(0, 32).map((n) => answers(n.origin, 2000).then(() => n.origin)));
    // A dead node's port may be somebody else's: the token goes along only where a certificate shows whose it is.
    const view = new URLSearchParams({ from: location.host, ...(selected >= 0 && { node: String(selected) }), ...(tables && { tables: "1" }), ...(theme !== "auto" && { theme }), ...(breaker.on && { on: "1" }),
      ...(raft.company !== null && { raft: String(raft.company) }),
      hold: String(raft.stepper.ownHold),
      past: await packRecording(history, raft.replay.frames),
      ...(token && location.protocol === "https:" && { token }) });
    raft.stepper.ownHold = 0; // the next page takes it over
    location.replace(`${origin}/#${view}`);
    await new Promise(() => {});
  } catch {
    notice("No node is reachable. Run `revive` in the shell to restart a killed node. The page will reconnect automatically.");
  }
}

/**
 * Asks for a token until the tab has one.
 * @param {string} error
 */
async function askToken(error) {
  const dialog = /** @type {HTMLDialogElement} */ (byId("ask-token"));
  const input = /** @type {HTMLInputElement} */ (byId("token"));
  say(byId("token-error"), error);
  input.value = "";
  if (!dialog.open) {
    dialog.showModal();
  }
  await new Promise((resolve) => {
    byId("token-form").onsubmit = (event) => {
      event.preventDefault();
      resolve(undefined);
    };
  });
  keepToken(input.value.trim());
  dialog.close();
}

/** @param {string} value */
function keepToken(value) {
  token = value;
  sessionStorage.setItem("token", value);
}

/** @param {string} address */
async function look(address) {
  const input = /** @type {HTMLInputElement} */ (byId("address"));
  const found = byId("found");
  if (old) {
    return;
  }
  input.value = address;
  const path = encodeURIComponent(address.trim());
  try {
    let x;
    try {
      x = await (await ask(token, "GET", `v1/allocations/${path}`)).json();
    } catch (error) {
      // Between allocations: the next one is what somebody who clicks there looks for.
      const next = /^0x/.test(address) ? (await (await ask(token, "GET", `v1/allocations?from=${path}&limit=1`)).json()).allocations[0] : undefined;
      if (!next) {
        throw error;
      }
      say(found, `Nothing is allocated at ${address}. Loading the next allocation …`);
      x = await (await ask(token, "GET", `v1/allocations/${next.address}`)).json();
    }
    const owners = x.companies.map((/** @type {{id: number, owners: number[], leader?: number}} */ c) => `company ${c.id} on nodes ${c.owners.join(", ")}${c.leader === undefined ? ", without a leader" : `, led by node ${c.leader}`}`);
    const start = await (await ask(token, "GET", `v1/memory/${x.address}?size=${Math.min(64, x.size)}`)).arrayBuffer();
    found.replaceChildren(make("p", {}, make("b", {}, x.address), `, ${count(x.size, "byte")}${x.name ? `, named ${x.name}` : ""}: ${owners.join("; ")}`), make("pre", { tabindex: 0, "aria-label": "First bytes of the allocation" }, dump(new Uint8Array(start))));
  } catch (error) {
    say(found, reason(error));
  }
}

/** @param {Uint8Array} data */
function dump(data) {
  const lines = [];
  for (let i = 0; i < data.length; i += 16) {
    const row = [...data.subarray(i, i + 16)];
    lines.push(`${i.toString(16).padStart(4, "0")}  ${row.map((b) => b.toString(16).padStart(2, "0")).join(" ").padEnd(47)}  ${row.map((b) => (b >= 32 && b < 127 ? String.fromCharCode(b) : ".")).join("")}`);
  }
  return lines.join("\n");
}

/** @param {string} value auto, light or dark */
function paintTheme(value) {
  theme = ["light", "dark"].includes(value) ? value : "auto";
  document.documentElement.dataset.theme = theme;
  say(byId("theme"), `Theme: ${theme}`);
}

/** @param {boolean} on */
function asTables(on) {
  tables = on;
  attribute(byId("tables"), "aria-pressed", on ? "true" : "false");
  byId("figure").hidden = on;
  byId("figure-table").hidden = !on;
  document.body.classList.toggle("tables", on);
  draw();
}

/**
 * Downloads the API description if it needs a token, which a plain link cannot send.
 * @param {MouseEvent} event
 */
function getAPI(event) {
  if (token) {
    event.preventDefault();
    ask(token, "GET", "openapi.json").then(async (reply) => download(await reply.blob(), "openapi.json")).catch((error) => notice(error.message));
  }
}

/** Takes what stands behind #, and takes it out of the address: it may have a token. */
async function arrive() {
  const view = new URLSearchParams(location.hash.slice(1));
  if (location.hash && !old) {
    globalThis.history.replaceState(null, "", location.pathname + location.search);
  }
  token = sessionStorage.getItem("token") ?? "";
  if (view.get("token")) {
    keepToken(view.get("token") ?? "");
  }
  paintTheme(view.get("theme") ?? localStorage.getItem("theme") ?? "auto");
  asTables(view.has("tables"));
  if (view.has("node")) {
    selected = Number(view.get("node"));
  }
  if (view.has("raft") && !old) {
    raft.open(Number(view.get("raft")) || 0);
  }
  breaker.turn(view.has("on") && !old);
  raft.stepper.ownHold ||= Number(view.get("hold")) || 0;
  const past = !old && history.moments.length === 0 && view.has("past") && (await unpackRecording(view.get("past") ?? "").catch(() => null));
  if (past) {
    history.moments = past.history.moments;
    past.frames.forEach((f) => raft.replay.add(f));
  }
}

byId("theme").addEventListener("click", () => {
  paintTheme({ auto: "dark", dark: "light", light: "auto" }[theme] ?? "auto");
  localStorage.setItem("theme", theme);
});
viewChoice.addEventListener("change", () => {
  hide();
  follow();
});
viewChoice.hidden = byId("show-raft").hidden = Boolean(old);
byId("show-raft").addEventListener("click", () => {
  raft.open(raft.company === null ? 1 : null);
  draw();
});
raft.load(old?.frames ?? []);
byId("tables").addEventListener("click", () => asTables(!tables));
byId("save").addEventListener("click", () => save(history, raft.replay.frames).catch((error) => notice(`Could not save the recording: ${error.message}`)));
byId("save").hidden = Boolean(old);
if (!old) {
  byId("links").append(make("a", { href: "list", title: "An example application that uses documents" }, "Shared list"), make("a", { href: "openapi.json", title: "The OpenAPI description of the HTTP API", click: getAPI }, "API"));
}
byId("look").addEventListener("submit", (event) => {
  event.preventDefault();
  look(/** @type {HTMLInputElement} */ (byId("address")).value);
});
document.addEventListener("visibilitychange", () => (document.hidden ? hide() : follow()));
addEventListener("hashchange", arrive);
addEventListener("pagehide", endOwnHold);
arrive().finally(() => {
  draw();
  follow();
});
