// Checks the options of `open`, and the ids that a page passes.

import { typeName } from "./values.js";

/**
 * Returns the addresses of the nodes and the token. Errors quote neither, because both may contain secrets.
 * @param {any} options
 * @returns {[string[], string]}
 */
export function parseOptions(options) {
  const { nodes, token, ...unknown } = options;
  const wrong = typeName(options) === "Object" ? Object.keys(unknown)[0] : typeName(options);
  if (wrong) {
    throw new TypeError(`options must be {nodes, token}, not ${wrong}`);
  }
  const urls = [nodes ?? new URL(import.meta.url).origin].flat().map(nodeAddress);
  if (!urls.length || urls.includes("")) {
    throw new TypeError("nodes must be one or more addresses such as https://n0.example:8000");
  }
  const trimmed = token ? token.trim?.() : "";
  if (trimmed === undefined || /[^ -~]/.test(trimmed)) { // fetch would fail as if the network were down
    throw new TypeError("token must be an ASCII string");
  }
  return [urls, trimmed];
}

/**
 * An address to which a path can be appended, or "" if the value is not an HTTP URL or has credentials, a query or a fragment.
 * @param {string | URL} node
 */
function nodeAddress(node) {
  try {
    const { href } = new URL(node);
    return /^https?:\/\/[^/@]+\/[^?#]*$/.test(href) ? href.replace(/\/+$/, "") : "";
  } catch {
    return "";
  }
}

/**
 * @param {any} which an entry or its id
 * @returns {string}
 */
export function idOf(which) {
  const id = which?._id ?? which;
  if (!id || typeof id !== "string") {
    throw new TypeError(`expected an entry or its _id, not ${id === "" ? '""' : typeName(id)}`);
  }
  return id;
}
