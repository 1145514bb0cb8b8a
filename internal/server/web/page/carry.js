// What the page has recorded, packed into the address of another node's page. Browsers share no storage between the two.

import { History } from "./state.js";

/** @typedef {import("./replay.js").Frame} Frame */

/** The most characters to put in an address. Browsers accept a million or more. */
const longestLuggage = 900_000;

/**
 * Packs a recording, without as much of its beginning as would make it too long.
 * @param {History} history
 * @param {Frame[]} frames
 * @param {number} [limit]
 */
export async function packRecording(history, frames, limit = longestLuggage) {
  const part = new History();
  for (part.moments = history.moments; ; part.moments = part.moments.slice(Math.ceil(part.moments.length / 2))) {
    const json = JSON.stringify({ moments: part.pack(), frames: frames.filter((f) => f.at_ms >= (part.moments[0]?.at ?? Infinity)) });
    const zipped = new Uint8Array(await new Response(new Blob([json]).stream().pipeThrough(new CompressionStream("gzip"))).arrayBuffer());
    const text = btoa(Array.from(zipped, (b) => String.fromCharCode(b)).join("")).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
    if (text.length <= limit || part.moments.length === 0) {
      return text;
    }
  }
}

/**
 * @param {string} text from packRecording
 * @returns {Promise<{history: History, frames: Frame[]}>}
 */
export async function unpackRecording(text) {
  const zipped = Uint8Array.from(atob(text.replaceAll("-", "+").replaceAll("_", "/")), (c) => c.charCodeAt(0));
  const { moments, frames } = await new Response(new Blob([zipped]).stream().pipeThrough(new DecompressionStream("gzip"))).json();
  return { history: History.unpack(moments), frames };
}
