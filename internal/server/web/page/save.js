// The last ten minutes as one HTML file, for a bug report: this page with its styles, its script and what it has heard. It opens
// without a server and asks nobody.

import { History } from "./state.js";

/** @typedef {import("./replay.js").Frame} Frame */

/** The content of a saved file; null on a live page. @returns {{history: History, frames: Frame[]} | null} */
export function recording() {
  const data = document.getElementById("recording");
  /** @type {{raft?: Frame, state?: import("./state.js").State}[] | null} */
  const saved = data && JSON.parse(data.textContent ?? "[]");
  return saved && { history: History.unpack(saved.filter((x) => !x.raft)), frames: saved.flatMap((x) => x.raft ?? []) };
}

/**
 * @param {string} html the page
 * @param {string} style
 * @param {string} script
 * @param {object} data
 * @param {string} nonce lets the file's own style and script run, and nothing else
 */
export function single(html, style, script, data, nonce) {
  // In a script only this sequence could end it, and in JSON it can be written otherwise.
  const json = JSON.stringify(data).replaceAll("<", "\\u003c");
  // The script speaks of HTML, too.
  const code = script.replaceAll("</script", "<\\/script");
  const policy = `default-src 'none'; style-src 'nonce-${nonce}'; script-src 'nonce-${nonce}'; img-src data:; base-uri 'none'; form-action 'none'`;
  return html
    .replace(/<meta charset="utf-8">/, () => `<meta charset="utf-8">\n<meta http-equiv="Content-Security-Policy" content="${policy}">`)
    .replace(/<link rel="stylesheet"[^>]*>/, () => `<style nonce="${nonce}">\n${style}</style>`)
    .replace(/<script type="module"[^>]*><\/script>/, "")
    .replace(/<\/body>/, () => `<script type="application/json" id="recording">${json}</script>\n<script type="module" nonce="${nonce}">\n${code}</script>\n</body>`);
}

/**
 * @param {History} history
 * @param {Frame[]} frames of the Raft panel
 */
export async function save(history, frames) {
  const get = async (/** @type {string} */ path) => {
    const answer = await fetch(path);
    if (!answer.ok) {
      throw new Error(`${path} returned HTTP ${answer.status}`);
    }
    return answer.text();
  };
  const [html, style, script] = await Promise.all([get("./"), get("page/page.css"), get("page/page.js")]);
  const nonce = Array.from(crypto.getRandomValues(new Uint8Array(16)), (b) => b.toString(16).padStart(2, "0")).join("");
  const file = new Blob([single(html, style, script, [...history.pack(), ...frames.map((raft) => ({ raft }))], nonce)], { type: "text/html" });
  download(file, `dmalloc-${new Date().toISOString().slice(0, 19).replaceAll(":", "")}.html`);
}

/**
 * @param {Blob} file
 * @param {string} name
 */
export function download(file, name) {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(file);
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}
