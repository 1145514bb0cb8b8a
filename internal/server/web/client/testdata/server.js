// What a cluster does with documents, as far as a copy can see it: one order of edits, each done once.

import { createServer } from "node:http";

import { hash } from "../document.js";

export class Shelf {
  /** @param {number} remembered how many ids of edits a document keeps */
  constructor(remembered = 64) {
    this.remembered = remembered;
  }

  /** @type {Map<string, any>} */
  documents = new Map();
  version = 100;

  /** @param {string} name */
  get(name) {
    return this.documents.get(name);
  }

  /** @param {string} name */
  drop(name) {
    this.documents.delete(name);
    this.version++;
  }

  /**
   * The leader of a live document dies: it is again as it was.
   * @param {string} name
   * @param {any} was
   * @returns {[string, any]} the event that says so
   */
  fall(name, was) {
    this.version += 10;
    this.documents.set(name, { ...was, rev: this.version, from: "" });
    return ["fell_back", { name, from: String(was.rev), rev: String(this.version) }];
  }

  /**
   * @param {string} name
   * @param {{rev: string, changes: any[], changes_id: string}} edit
   * @returns {any} the answer, or null if the document is missing
   */
  edit(name, { rev, changes, changes_id }) {
    let d = this.documents.get(name);
    if (!d && rev !== "0") {
      return null;
    }
    d ??= { rev: 0, entries: [], edits: new Map(), forgotten: 0 };
    const known = d.edits.get(changes_id);
    if (known) {
      return { ...known, rev: String(d.rev), hash: hash(this.plain(name)), repeated: true };
    }
    const late = Number(rev) < d.forgotten; // it may be a repetition
    const entries = [...d.entries];
    const met = [];
    const dropped = [];
    for (const change of changes) {
      const [kind, a, b, c] = change;
      const id = kind === "+" ? b._id : kind === "M" ? a._id : kind === "-" ? a : b;
      const i = entries.findIndex((e) => e._id === id);
      if ((kind === "+") !== (i < 0)) {
        dropped.push(change);
        continue;
      }
      const was = entries[i];
      if ((kind === "M" || kind === "-") && b && was._sig !== b) {
        met.push({ change, entry: was, ...(late && { refused: true }) });
        if (late) {
          continue;
        }
      }
      if (kind === "M") {
        entries[i] = a;
      } else if (kind === "-") {
        entries.splice(i, 1);
      } else if (kind === ">") {
        entries.splice(i, 1);
        entries.splice(a, 0, was);
      } else {
        const after = entries.findIndex((e) => e._id === c);
        entries.splice(c === null ? 0 : after >= 0 ? after + 1 : a, 0, b);
      }
    }
    this.version += 1 + changes.length;
    d = { rev: this.version, entries, edits: new Map(d.edits), forgotten: d.forgotten, from: String(d.rev), changes };
    const document = this.plain(name, d);
    const answer = { rev: String(d.rev), hash: hash(document), ...(met.length && { met }), ...(dropped.length && { dropped }) };
    d.edits.set(changes_id, answer);
    if (d.edits.size > this.remembered) {
      const [oldest] = d.edits;
      d.forgotten = Number(oldest[1].rev);
      d.edits.delete(oldest[0]);
    }
    this.documents.set(name, d);
    return answer;
  }

  /** @param {string} name */
  plain(name, d = this.documents.get(name)) {
    return { _id: name.split("/")[1], _head: null, _next: null, entries: d.entries };
  }

  /**
   * The event for somebody who has seen a version.
   * @param {string} name
   * @param {string} [seen]
   * @returns {[string, any]}
   */
  news(name, seen) {
    const d = this.documents.get(name);
    if (!d) {
      return ["gone", { name, rev: String(this.version) }]; // a version at which it was not there
    }
    const document = this.plain(name, d);
    const head = { name, rev: String(d.rev), hash: hash(document), edits: [...d.edits.keys()] };
    return seen === head.rev ? ["current", head] : seen === d.from && seen !== "0" ? ["changes", { ...head, from: d.from, changes: d.changes }] : ["document", { ...head, document, fresh: true }];
  }
}

/** Some nodes on this machine that share a shelf. */
export class Cluster {
  shelf = new Shelf();
  id = "c0ffee";
  /** @type {import("node:http").Server[]} */
  nodes = [];
  /** @type {string[]} */
  urls = [];
  /** @type {Set<(event?: string) => void>} streams, which look for news */
  streams = new Set();
  /** @type {string[]} what was asked */
  asked = [];
  /** Answers of PATCH that are to be lost, and a refusal for all. */
  lose = 0;
  /** @type {{status: number, code: string, message: string} | null} */
  refuse = null;
  /** Whether a node does not reach the others. It is asked once for each request. @type {(node: number, path: string) => boolean} */
  cut = () => false;
  /** The scope of each limited token: "NAMESPACE" or "NAMESPACE:read". @type {Record<string, string>} */
  scopes = {};
  /** "TOKEN DOCUMENT METHOD" for each document that a request named. @type {string[]} */
  used = [];

  /** @param {number} n */
  async start(n) {
    for (let i = 0; i < n; i++) {
      const node = createServer((q, a) => this.answer(q, a, i));
      await new Promise((resolve) => node.listen(0, "127.0.0.1", () => resolve(undefined)));
      this.nodes.push(node);
      this.urls.push(`http://127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (node.address()).port}`);
    }
    return this;
  }

  /** @param {number} i */
  kill(i) {
    this.nodes[i].close();
    this.nodes[i].closeAllConnections();
  }

  /** @param {number} i */
  async revive(i) {
    await new Promise((resolve) => this.nodes[i].listen(Number(new URL(this.urls[i]).port), "127.0.0.1", () => resolve(undefined)));
  }

  stop() {
    this.nodes.forEach((_, i) => this.kill(i));
  }

  /**
   * An edit by somebody else.
   * @param {string} name
   * @param {...any} changes
   */
  edit(name, ...changes) {
    const answer = this.shelf.edit(name, { rev: "0", changes, changes_id: `other ${this.shelf.version}` });
    this.streams.forEach((tell) => tell());
    return answer;
  }

  /**
   * The leader of a live document dies.
   * @param {string} name
   * @param {any} was
   */
  fall(name, was) {
    const [kind, data] = this.shelf.fall(name, was);
    this.streams.forEach((tell) => tell(`event: ${kind}\ndata: ${JSON.stringify(data)}\n\n`));
  }

  /**
   * @param {import("node:http").IncomingMessage} q
   * @param {import("node:http").ServerResponse} a
   * @param {number} node
   */
  async answer(q, a, node) {
    let text = "";
    for await (const part of q.setEncoding("utf8")) {
      text += part;
    }
    const path = String(q.url);
    this.asked.push(`${q.method} ${path}`);
    const say = (/** @type {number} */ status, /** @type {any} */ body) => a.writeHead(status, { "Content-Type": "application/json" }).end(JSON.stringify(body));
    const body = text && JSON.parse(text, keepNumber);
    const token = q.headers.authorization?.slice("Bearer ".length) ?? "";
    /** @type {string[]} */
    const names = q.method === "PATCH" ? [path.split("/").slice(3).join("/")] : (body.documents ?? []).map((/** @type {string[]} */ [name]) => name);
    this.used.push(...names.map((name) => `${token} ${name} ${q.method}`));
    const scope = this.scopes[token];
    const denied = scope && names.map((name) => name.split("/")[0]).find((ns) => scope !== ns && (q.method === "PATCH" || scope !== `${ns}:read`));
    const cut = this.cut(node, path);
    if (denied) {
      say(403, { error: { code: "forbidden", message: `this token has no scope for "${denied}"` } });
    } else if (path === "/v1/origins") {
      say(200, { cluster: this.id, origins: this.urls });
    } else if (path === "/v1/watch" && body.documents.some((/** @type {string[]} */ [name]) => name.startsWith("missing/"))) {
      say(404, { error: { code: "missing", message: 'there is no namespace "missing"' } });
    } else if (cut && path === "/v1/watch") {
      a.writeHead(200, { "Content-Type": "text/event-stream" }).write('event: state\ndata: {"fresh":false,"since_ms":3000}\n\n');
    } else if (cut) {
      say(503, { error: { code: "unavailable", message: "no majority answers" } });
    } else if (path === "/v1/watch") {
      this.watch(body.documents, a);
    } else if (this.refuse) {
      say(this.refuse.status, { error: this.refuse });
    } else {
      const name = path.split("/").slice(3).map(decodeURIComponent).join("/");
      const answer = this.shelf.edit(name, body);
      if (this.lose > 0) {
        this.lose--;
        q.socket.destroy();
      } else if (answer) {
        say(200, answer);
      } else {
        say(404, { error: { code: "missing", message: `there is no document ${name}` } });
      }
      this.streams.forEach((tell) => tell());
    }
  }

  /**
   * @param {[string, string?, string?][]} documents
   * @param {import("node:http").ServerResponse} a
   */
  watch(documents, a) {
    a.writeHead(200, { "Content-Type": "text/event-stream" }).write("retry: 1000\n\n");
    const seen = new Map(documents.map(([name, , rev]) => [name, rev]));
    const tell = (first = false) => {
      for (const [name, rev] of seen) {
        const [kind, data] = this.shelf.news(name, rev);
        if (first || (kind === "gone" ? rev !== "0" : kind !== "current")) {
          a.write(`event: ${kind}\nid: 1\ndata: ${JSON.stringify(data)}\n\n`);
        }
        seen.set(name, data.rev ?? "0");
      }
    };
    tell(true);
    const later = (/** @type {string} */ event = "") => {
      a.write(event || ":\n\n");
      tell();
    };
    this.streams.add(later);
    a.on("close", () => this.streams.delete(later));
  }
}

/**
 * A reviver that keeps numbers as they are written, as a node does.
 * @param {string} _key
 * @param {unknown} value
 * @param {{source?: string}} [context]
 */
function keepNumber(_key, value, context) {
  return typeof value === "number" && String(value) !== context?.source ? /** @type {any} */ (JSON).rawJSON(context?.source) : value;
}
