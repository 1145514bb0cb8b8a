// Limits the bytes that a page sends at once to about a second's worth. More would fill the queue of a slow link's router, and
// the few connections that a browser opens to a node. Small requests would then time out, and everything would be sent again.
//
// A page can neither see nor slow down the progress of one body, so the unit is a whole request.

const period = 1000; // milliseconds
const small = 2048; // a body of at most this many bytes never waits
const least = 65_536; // bytes that may be in flight before a rate is known

export class Budget {
  #inFlight = 0;
  /** The requests that have succeeded in the last period, oldest first. @type {{size: number, at: number}[]} */
  #delivered = [];
  /** There is at most one for each document. @type {{size: number, start: () => void}[]} */
  #waiting = [];

  /**
   * Sends a request once the link has room for it.
   * @template T
   * @param {number} size of its body
   * @param {() => Promise<T>} send
   * @returns {Promise<T>}
   */
  async spend(size, send) {
    if (size <= small) {
      return send();
    }
    await new Promise((resolve) => {
      this.#waiting.push({ size, start: () => resolve(undefined) });
      this.#startWaiting();
    });
    try {
      const result = await send();
      this.#delivered.push({ size, at: performance.now() });
      return result;
    } finally {
      this.#inFlight -= size;
      this.#startWaiting();
    }
  }

  #startWaiting() {
    const since = performance.now() - period;
    this.#delivered = this.#delivered.filter(({ at }) => at > since);
    const room = Math.max(least, this.#delivered.reduce((sum, { size }) => sum + size, 0));

    while (this.#waiting.length) {
      const [next] = this.#waiting;
      if (this.#inFlight > 0 && this.#inFlight + next.size > room) {
        return;
      }
      this.#waiting.shift();
      this.#inFlight += next.size;
      next.start();
    }
  }
}
