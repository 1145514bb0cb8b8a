// How the page hears of the cluster: a stream of changes from its node, and another node if that one dies.

import { EventParser } from "../client/events.js";

/** @typedef {import("./state.js").State} State */
/** @typedef {{kind: string, id: number, data: string}} Message */

/** An answer that is an error, in the node's words. */
export class Refusal extends Error {
  /**
   * @param {number} status
   * @param {string} text
   */
  constructor(status, text) {
    super(text);
    this.status = status;
  }
}

/**
 * Asks the node that serves the page, and gives the answer's JSON. An error has the node's own words.
 * @param {string} token
 * @param {string} method
 * @param {string} path
 * @param {object | number} [body]
 * @param {AbortSignal} [signal]
 * @param {string} [key] makes it safe to repeat the request
 * @returns {Promise<Response>}
 */
export async function ask(token, method, path, body, signal, key) {
  const headers = { ...(token && { Authorization: `Bearer ${token}` }), ...(key && { "Idempotency-Key": key }) };
  const answer = await fetch(path, { method, headers, body: body === undefined ? body : JSON.stringify(body), signal, cache: "no-store" });
  if (answer.ok) {
    return answer;
  }
  const text = await answer.text();
  let said = text.slice(0, 300);
  try {
    said = JSON.parse(text).error.message;
  } catch {
    if (said.startsWith("<")) { // a proxy's error page
      said = `a proxy returned HTTP ${answer.status}`;
    }
  }
  throw new Refusal(answer.status, said || `the node returned HTTP ${answer.status}`);
}

/**
 * Hands over every message of an event stream until the stream ends, with an error that says why. A silent stream ends
 * too: a frozen node keeps its connections open.
 * @param {string} token
 * @param {string} path
 * @param {AbortSignal} signal
 * @param {(m: Message) => void} take
 * @param {() => number} patience milliseconds
 */
export async function watch(token, path, signal, take, patience) {
  const silent = new AbortController();
  let timer = setTimeout(() => silent.abort(new Error("the node stopped sending updates")), patience());
  try {
    const answer = await ask(token, "GET", path, undefined, AbortSignal.any([signal, silent.signal]));
    const reader = /** @type {ReadableStream<Uint8Array>} */ (answer.body).getReader();
    const parser = new EventParser();
    for (;;) {
      const { done, value } = await reader.read();
      if (done) {
        throw new Error("the stream ended");
      }
      clearTimeout(timer);
      timer = setTimeout(() => silent.abort(new Error("the node stopped sending updates")), patience());
      parser.push(value).forEach((event) => take({ ...event, id: Number(event.id) }));
    }
  } finally {
    clearTimeout(timer);
  }
}

/**
 * The addresses under which the other nodes' pages are, those that were alive first. There are none if this page's port is not
 * a node's: it came through a proxy or a tunnel then, and the nodes' addresses mean something else on this machine.
 * @param {State | undefined} state
 * @param {{protocol: string, host: string, hostname: string}} here
 * @returns {{node: number, origin: string}[]}
 */
export function others(state, here) {
  const own = here.host.slice(here.hostname.length) || (here.protocol === "https:" ? ":443" : ":80");
  return (state?.nodes.some((n) => n.http?.endsWith(own)) ? state.nodes : [])
    .filter((n) => n.http && n.state !== "dead" && n.state !== "paused")
    .map((n) => {
      const port = String(n.http).replace(/^.*:/, "");
      const name = String(n.http).slice(0, -port.length - 1);
      // A node that listens everywhere does not say under which name; the page's own is the best guess.
      const host = ["", "0.0.0.0", "[::]"].includes(name) ? here.hostname : name;
      return { node: n.id, state: n.state, host: `${host}:${port}` };
    })
    .filter((n) => n.host !== here.host)
    .sort((a, b) => Number(b.state === "alive") - Number(a.state === "alive") || a.node - b.node)
    .map((n) => ({ node: n.node, origin: `${here.protocol}//${n.host}` }));
}

/**
 * Whether something answers at the address within the time. The answer itself stays hidden from this page, as from any page of
 * another origin: that it comes is enough.
 * @param {string} origin
 * @param {number} ms
 */
export async function answers(origin, ms) {
  await fetch(`${origin}/healthz`, { mode: "no-cors", cache: "no-store", credentials: "same-origin", signal: AbortSignal.timeout(ms) });
}
