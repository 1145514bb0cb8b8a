// How the copies of a page hear of the cluster, and the cluster of them. One tab does it for all, the one that has the lock; the
// others read what it keeps. If two did it at once, that would cost a connection and nothing else: edits have ids.

import { Budget } from "./budget.js";
import { addSender, answered, blank, gone, heard, maySend, refusal, refuse, take, unsaved } from "./copy.js";
import { crc, hash } from "./document.js";
import { EventParser } from "./events.js";
import { Keeper } from "./keeper.js";
import { parseExactly, stringifyExactly } from "./numbers.js";

/** @typedef {import("./copy.js").Copy} Copy */
/** @typedef {{hear: (copy: Copy) => void, tell: () => void}} Listener */

const silence = 25_000; // milliseconds after which a stream is dead: it says something every 10 s
const patience = 10_000; // for an answer
const longestPause = 10_000; // between two tries
const cutOff = 30_000; // for which an address is not left at once again, after its node did not reach the others
const verdict = 4_000; // within which a new stream says that its node does not reach the others
const slowestLink = 8; // bytes in a millisecond; a request gets the time that its body takes at this rate, besides `patience`

/** A text that nobody else draws. */
export function draw() {
  return [...crypto.getRandomValues(new Uint32Array(2))].map((n) => n.toString(36)).join("");
}

/** A node's answer that is an error. */
class Refusal extends Error {
  /**
   * @param {number} status
   * @param {{code?: string, message?: string}} [error]
   */
  constructor(status, { code = "", message = `HTTP status ${status}` } = {}) {
    super(message);
    this.code = code;
    /** Whether another node, or the same one later, would say the same. */
    this.final = status === 507 || (status < 500 && ![408, 425, 429].includes(status) && code !== "too_old");
    /** Whether it concerns namespaces, each of which has its own error, and not the whole link. */
    this.scoped = false;
  }
}

export class Link {
  /** @type {Map<string, Set<Listener>>} by the name of their document */
  #listeners = new Map();
  /** @type {Set<string>} the documents of the stream */
  #watched = new Set();
  /** @type {Set<string>} those of which the stream tells everything that it knows */
  #whole = new Set();
  /** When a node was left because it did not reach the others. @type {Map<string, number>} */
  #left = new Map();
  /** @type {Set<string>} the documents whose edits are on their way */
  #sending = new Set();
  #budget = new Budget();
  /** Whether this tab has the stream, and whether that runs. */
  #leads = false;
  #connected = false;
  /** What all tabs know: whether the cluster answers, and what it has against this page. */
  online = true;
  error = "";
  /** Why a namespace or a document cannot be seen. It has no prototype: "constructor" is a valid name. @type {{[name: string]: string}} */
  barred = Object.create(null);
  /** When the tab that leads was heard last. */
  #heard = 0;
  /** @type {{cluster: string, origins: string[]}} */
  #known = { cluster: "", origins: [] };
  /** Ends the stream, or the pause before the next one. */
  #turn = new AbortController();
  /** Ends the edits that are on their way to a node that has failed. */
  #visit = new AbortController();
  /** Whether the last stream was left while it was stale, with no reason to expect more of the next one. */
  #doubt = false;
  /** Acts on the state of the stream if that lasts. @type {ReturnType<typeof setTimeout> | undefined} */
  #stateTimer;
  /** Ends this tab's time as the one that leads, or its wait for that. */
  #term = new AbortController();
  /** @type {BroadcastChannel | undefined} */
  #channel;
  /** Announces changed copies to links with other tokens, which share the database. @type {BroadcastChannel | undefined} */
  #allTokens;
  /** Pages that came by plain HTTP from elsewhere than this machine have none. @type {LockManager | undefined} */
  locks = globalThis.navigator?.locks;

  /**
   * @param {string[]} nodes their addresses
   * @param {string} token
   */
  constructor(nodes, token) {
    this.given = nodes;
    this.nodes = nodes;
    this.token = token;
    this.tag = crc(0, token) >>> 16; // stored with edits: enough to tell a site's tokens apart, too little to recover one
    this.key = `dmalloc ${nodes[0]}`;
    this.room = `${this.key} ${token}`; // of the tabs that do the same; this name is written nowhere
    this.keeper = new Keeper(this.key);
    this.start();
  }

  async start() {
    const wake = () => this.online || this.#turn.abort();
    globalThis.addEventListener?.("online", wake);
    globalThis.document?.addEventListener("visibilitychange", wake);
    const { locks } = this;
    if (await this.keeper.database) {
      this.#channel = new BroadcastChannel(this.room);
      this.#channel.onmessage = ({ data }) => this.note(data);
      this.#channel.postMessage({});
      this.#allTokens = new BroadcastChannel(this.key);
      this.#allTokens.onmessage = ({ data }) => data.tag !== this.tag && this.#listeners.has(data.name) && this.note(data);
      globalThis.document?.addEventListener("freeze", () => this.#term.abort()); // the others go on without this tab
      globalThis.document?.addEventListener("resume", () => setTimeout(() => this.#listeners.forEach((_, name) => this.note({ name }))));
      for (let steal = false; locks; ) {
        const term = (this.#term = new AbortController());
        const options = steal ? { steal } : { signal: term.signal };
        steal = false;
        this.#heard = Date.now();
        const timer = setInterval(() => {
          if (!this.#leads && !document.hidden && Date.now() - this.#heard > silence + patience) { // the tab that leads is frozen
            steal = true;
            term.abort();
          }
        }, patience);
        const ended = new Promise((resolve) => term.signal.addEventListener("abort", resolve));
        await locks.request(this.room, options, () => (this.lead(term.signal), ended)).catch(() => {});
        clearInterval(timer);
        term.abort();
        this.#leads = false;
        await new Promise((resolve) => setTimeout(resolve)); // which waits until a frozen tab goes on
      }
    }
    this.lead(new AbortController().signal); // without locks each tab does it for itself
  }

  /**
   * Follows the cluster until the term ends.
   * @param {AbortSignal} term
   */
  async lead(term) {
    this.#leads = true;
    this.nodes = [...new Set([...this.nodes, ...this.memory().origins])];
    term.addEventListener("abort", () => this.#turn.abort());
    for (let failures = 0; !term.aborted; ) {
      const turn = (this.#turn = new AbortController());
      try {
        await this.follow(() => (failures = 0));
      } catch (error) {
        this.#connected = false;
        if (!turn.signal.aborted) {
          const { final, scoped = false, message } = /** @type {Refusal} */ (error); // other errors have neither flag
          this.say(scoped, final && !scoped ? message : "");
          this.leaveNode();
          const round = ++failures - this.nodes.length;
          await this.pause(Math.random() * (round < 0 ? 100 : Math.min(longestPause, 500 * 2 ** round)));
        }
      }
    }
  }

  /** Moves on to the next address. A load balancer may be the only one, and then a new connection leads to another node. */
  leaveNode() {
    this.nodes.push(/** @type {string} */ (this.nodes.shift()));
    this.#connected = false;
    this.#visit.abort();
    this.#visit = new AbortController();
  }

  /** @param {number} ms */
  pause(ms) {
    const { signal } = this.#turn;
    return new Promise((resolve) => {
      setTimeout(resolve, ms);
      signal.addEventListener("abort", resolve);
      if (signal.aborted) {
        resolve(undefined);
      }
    });
  }

  /**
   * Hears a node's stream until it ends, with an error that says why.
   * @param {() => void} begun
   */
  async follow(begun) {
    this.#watched = new Set(); // who comes meanwhile begins this anew
    const pending = (await this.keeper.unsaved()).filter((copy) => maySend(copy, this.tag));
    this.#watched = new Set([...(await this.open()), ...pending.map((copy) => copy.name)]);
    if (!this.#watched.size) {
      return this.pause(2 ** 31 - 1);
    }
    const quiet = new AbortController();
    let timer = setTimeout(() => quiet.abort(), patience);
    const signal = AbortSignal.any([this.#turn.signal, quiet.signal]);
    try {
      const { cluster, origins } = await (await this.ask("GET", "v1/origins", undefined, signal)).json();
      if (cluster !== this.memory().cluster && !this.given.includes(this.nodes[0])) {
        throw new Error("the address is used by another cluster");
      }
      this.memory({ cluster, origins });
      // The order stays, so that every node gets its turn even if several in a row answer but do not work.
      const current = [this.nodes[0], ...origins, ...this.given];
      this.nodes = [...new Set([...this.nodes.filter((node) => current.includes(node)), ...current])];
      const documents = [];
      this.#whole.clear();
      for (const name of this.#watched) {
        const copy = await this.keeper.update(name, (c) => (c.cluster === cluster ? c : { ...(c.cluster ? gone(c) : c), rev: "", cluster }));
        const has = Number(copy.rev) ? [hash(copy.doc), copy.rev] : copy.removed ? ["", copy.removed] : [];
        if (copy.stale) {
          this.#whole.add(name);
        }
        documents.push(copy.stale ? [name] : [name, ...has]);
      }
      const body = await this.watch(documents, signal);
      const reader = /** @type {ReadableStream<Uint8Array>} */ (body).getReader();
      this.#connected = true;
      if (this.#doubt) { // during an outage, each new stream would otherwise show the page as online for a moment
        this.#stateTimer = setTimeout(() => this.hearState(true), verdict);
      } else {
        this.say(true);
      }
      begun();
      this.#watched.forEach((name) => this.send(name));
      for (const parser = new EventParser(); ; ) {
        const { done, value } = await reader.read();
        clearTimeout(timer);
        timer = setTimeout(() => quiet.abort(), silence);
        if (done) {
          throw new Error("the stream ended");
        }
        for (const { kind, data } of parser.push(value)) {
          await this.hear(kind, data);
        }
        this.say(this.online);
      }
    } finally {
      clearTimeout(timer);
      clearTimeout(this.#stateTimer);
      quiet.abort(); // closes the stream's connection
    }
  }

  /**
   * Begins a stream. A namespace that is missing, or closed to this page, does not keep it from the others.
   * @param {string[][]} documents
   * @param {AbortSignal} signal
   */
  async watch(documents, signal) {
    /** @type {Link["barred"]} */
    const barred = Object.create(null);
    for (;;) {
      try {
        const request = encode({ documents: documents.filter(([name]) => !barred[space(name)]) });
        const { body } = await this.ask("POST", "v1/watch", request, signal);
        this.barred = barred;
        if (Object.keys(barred).length) {
          const turn = this.#turn;
          setTimeout(() => turn.abort(), longestPause); // and asks again
        }
        return body;
      } catch (error) {
        const names = documents.map(([name]) => space(name));
        const ns = error instanceof Refusal && error.final && names.find((n) => !barred[n] && error.message.includes(JSON.stringify(n)));
        if (!ns) {
          throw error;
        }
        barred[ns] = error.message;
        if (names.every((n) => barred[n])) {
          this.barred = barred;
          error.scoped = true;
          throw error;
        }
      }
    }
  }

  /**
   * Where the nodes are, for the next visit and the other tabs: the node of this page may be dead then.
   * @param {{cluster: string, origins: string[]}} [news]
   * @returns {{cluster: string, origins: string[]}}
   */
  memory(news) {
    try {
      if (news) {
        this.#known = news;
        localStorage.setItem(this.key, JSON.stringify(news));
      }
      this.#known = JSON.parse(localStorage.getItem(this.key) ?? "");
    } catch {
      // The browser keeps nothing, or nothing yet.
    }
    return this.#known;
  }

  /** The documents that are open in any tab. */
  async open() {
    const { held = [] } = (await this.locks?.query()) ?? {};
    const begin = `${this.room} `;
    return [...this.#listeners.keys(), ...held.flatMap(({ name = "" }) => (name.startsWith(begin) ? [name.slice(begin.length)] : []))];
  }

  /**
   * Applies an event. One that cannot be applied becomes the error of its document, and the stream goes on for the others.
   * @param {string} kind
   * @param {string} text
   */
  async hear(kind, text) {
    if (kind === "state") {
      this.hearState(JSON.parse(text).fresh);
      return;
    }
    try {
      const data = parseExactly(text);
      if (data.name) {
        const { stale } = await this.update(data.name, (copy) => heard(copy, kind, data));
        if (!stale) {
          delete this.barred[data.name];
        }
      }
    } catch (error) {
      const [, quoted] = /^\{"name":("(?:[^"\\]|\\.)*")/.exec(text) ?? []; // nodes write the name first
      if (quoted) {
        this.barred[JSON.parse(quoted)] = `cannot read an update of this document: ${error}`;
      }
    }
  }

  /**
   * Takes note of whether the stream's node reaches the data. If it does not, the link tries another stream: at once, which this
   * throws for, or after a while if it has been here recently, as it has during an outage of the whole cluster.
   * @param {boolean} fresh
   */
  hearState(fresh) {
    clearTimeout(this.#stateTimer);
    const [node] = this.nodes;
    if (fresh) {
      this.#doubt = false;
    } else if (Date.now() - (this.#left.get(node) ?? 0) > cutOff) {
      this.#left.set(node, Date.now());
      this.#doubt ||= this.nodes.length === 1;
      throw new Error("the node cannot reach the others");
    } else {
      this.#doubt = true;
      this.#stateTimer = setTimeout(() => {
        this.leaveNode();
        this.#turn.abort();
      }, Math.random() * longestPause);
    }
    this.say(fresh);
  }

  /**
   * Tells a listener of a document, beginning with the copy that is here.
   * @param {string} name
   * @param {Listener} listener
   * @returns {Promise<() => void>} ends that
   */
  async join(name, listener) {
    const all = this.#listeners.get(name) ?? new Set();
    this.#listeners.set(name, all.add(listener));
    this.keeper.seen.set(name, this.keeper.seen.get(name) ?? blank(name));
    let release = () => {};
    if (this.locks) { // which says to the tab that leads what is open, for as long as this tab lives
      const { locks, room } = this;
      await new Promise((held) => {
        locks.request(`${room} ${name}`, { mode: "shared" }, () => new Promise((resolve) => {
          release = () => resolve(undefined);
          held(undefined);
        }));
      });
    }
    // The page may have a new token by now, which then takes over the edits of an earlier visit.
    await this.update(name, (copy) => (unsaved(copy).length ? addSender(copy, this.tag) : copy));
    return () => {
      release();
      all.delete(listener);
      if (!all.size) {
        this.#listeners.delete(name);
        this.keeper.drop(name);
      }
    };
  }

  /**
   * Changes a copy, and tells everybody.
   * @param {string} name
   * @param {(copy: Copy) => Copy} [step]
   * @param {() => void} [kept]
   */
  async update(name, step, kept) {
    const copy = await this.keeper.update(name, step);
    kept?.();
    this.#channel?.postMessage({ name });
    this.#allTokens?.postMessage({ name, tag: this.tag });
    this.changed(copy);
    return copy;
  }

  /** @param {Copy} copy */
  changed(copy) {
    this.#listeners.get(copy.name)?.forEach((l) => l.hear(copy));
    if (!copy.stale) {
      this.#whole.delete(copy.name);
    }
    if (this.#leads && ((copy.stale && !this.#whole.has(copy.name)) || !this.#watched.has(copy.name))) {
      this.#turn.abort(); // the next stream has what is missing
    } else if (!refusal(copy, this.tag) && unsaved(copy).length) {
      this.send(copy.name);
    }
  }

  /**
   * What another tab says: that a copy has changed, how the cluster is, or that it has just come.
   * @param {{name?: string, online?: boolean, error?: string, barred?: Link["barred"]}} said
   */
  async note({ name, online, error = "", barred = {} }) {
    if (this.#term.signal.aborted) { // a frozen tab that began to read would keep the others from writing
      return;
    }
    if (name) {
      if (this.#listeners.has(name) || (this.#leads && this.locks)) {
        this.changed(await this.keeper.update(name));
      }
    } else if (online === undefined) {
      this.say(this.online, this.error);
    } else if (!this.#leads) {
      this.#heard = Date.now();
      this.barred = Object.assign(Object.create(null), barred);
      this.say(online, error);
    }
  }

  /**
   * @param {boolean} online
   * @param {string} [error]
   */
  say(online, error = "") {
    const { barred } = this;
    if (this.#leads) {
      this.#channel?.postMessage({ online, error, barred });
    }
    this.online = online;
    this.error = error;
    this.#listeners.forEach((all) => all.forEach((l) => l.tell()));
  }

  /**
   * Sends a document's edits, one set after another.
   * @param {string} name
   */
  async send(name) {
    if (!this.#connected || this.#sending.has(name) || this.barred[space(name)]) {
      return;
    }
    this.#sending.add(name);
    for (let wait = 250; this.#connected; ) {
      const taken = await this.keeper.update(name, (copy) => (maySend(copy, this.tag) ? take(copy, draw(), Date.now()) : copy));
      const { sent } = taken;
      if (!sent || sent.at || !maySend(taken, this.tag)) {
        break;
      }
      const { id, rev, changes } = sent;
      const visit = this.#visit.signal;
      try {
        const response = await this.patch(name, { rev, changes, changes_id: id }, visit);
        const answer = parseExactly(await response.text());
        if (!unsaved(await this.update(name, (copy) => answered(copy, id, answer, Date.now()))).length) {
          break;
        }
      } catch (error) {
        if (visit.aborted) { // the link has moved on already
          continue;
        }
        if (!(error instanceof Refusal)) { // the next node may know whether it was done
          this.leaveNode();
          this.#turn.abort();
          break;
        }
        const { code, message, final } = error;
        if (final && (await this.update(name, (copy) => refuse(copy, id, code, message, this.tag))).refused) {
          break;
        }
        if (code !== "rejected") { // the next request is for another edit
          await new Promise((resolve) => setTimeout(resolve, (wait = Math.min(2 * wait, longestPause))));
        }
      }
    }
    this.#sending.delete(name);
  }

  /**
   * Sends one edit. Its time limit begins when the link has room for it.
   * @param {string} name
   * @param {object} edit
   * @param {AbortSignal} visit
   */
  patch(name, edit, visit) {
    const body = encode(edit);
    const limit = patience + Math.ceil(body.length / slowestLink); // a page cannot see how much of a body has been sent
    const send = () => this.ask("PATCH", documentPath(name), body, AbortSignal.any([visit, AbortSignal.timeout(limit)]));
    return this.#budget.spend(body.length, send);
  }

  /**
   * @param {string} method
   * @param {string} path
   * @param {ReturnType<typeof encode> | undefined} body
   * @param {AbortSignal} signal
   */
  async ask(method, path, body, signal) {
    const answer = await fetch(`${this.nodes[0]}/${path}`, {
      method,
      headers: { ...(this.token && { Authorization: `Bearer ${this.token}` }), ...(body && { "Content-Type": "application/json" }) },
      body,
      signal,
      cache: "no-store",
    });
    if (!answer.ok) {
      throw new Refusal(answer.status, await answer.json().then((x) => x.error, () => undefined));
    }
    return answer;
  }
}

/** @param {string} name */
export function space(name) {
  return name.split("/")[0];
}

/** @param {object} body */
function encode(body) {
  return new TextEncoder().encode(stringifyExactly(body));
}

/** @param {string} name */
function documentPath(name) {
  return `v1/documents/${name.split("/").map(encodeURIComponent).join("/")}`;
}
