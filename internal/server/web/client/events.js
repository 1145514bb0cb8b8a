// Parses server-sent events as the HTML standard specifies ("Interpreting an event stream"). EventSource cannot be used instead,
// because it can send neither a token nor a request body.

/** @typedef {{kind: string, id: string, data: string}} ServerEvent */

/** Turns the bytes of a stream into events, wherever the network splits them. Lines end at CR, LF or CRLF, and nowhere else. */
export class EventParser {
  #decoder = new TextDecoder(); // removes a leading byte-order mark
  #partial = "";
  /** Whether the last chunk ended with CR, so that an LF that follows belongs to the same line end. */
  #afterCR = false;
  #kind = "";
  #id = "";
  #data = "";

  /**
   * @param {Uint8Array} chunk
   * @returns {ServerEvent[]} the events that this chunk completes
   */
  push(chunk) {
    const text = this.#decoder.decode(chunk, { stream: true });
    const lines = text.slice(this.#afterCR && text[0] === "\n" ? 1 : 0).split(/\r\n?|\n/);
    if (text) {
      this.#afterCR = text.endsWith("\r");
    }
    lines[0] = this.#partial + lines[0];
    this.#partial = /** @type {string} */ (lines.pop());
    const events = [];
    for (const line of lines) {
      const [prefix, field] = /** @type {RegExpExecArray} */ (/^([^:]*):? ?/.exec(line));
      const value = line.slice(prefix.length);
      if (!line) {
        if (this.#data) {
          events.push({ kind: this.#kind || "message", id: this.#id, data: this.#data.slice(0, -1) });
        }
        this.#kind = this.#data = "";
      } else if (field === "event") {
        this.#kind = value;
      } else if (field === "data") {
        this.#data += `${value}\n`;
      } else if (field === "id" && !value.includes("\0")) {
        this.#id = value;
      }
    }
    return events;
  }
}
