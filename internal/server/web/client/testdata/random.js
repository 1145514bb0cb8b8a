// Seeded randomness for property tests.

/**
 * @param {number} seed
 * @returns {(n: number) => number} draws an integer from 0 to n - 1
 */
export function seeded(seed) {
  let state = BigInt(seed);
  return (n) => {
    state = BigInt.asUintN(64, state * 6364136223846793005n + 1442695040888963407n);
    return Number(state >> 33n) % n;
  };
}

/** Strings that some parser takes for a line end, a delimiter or markup. */
export const awkward = ["\u2028", "\u2029", "\u0085", "\v", "\f", "\0", "\ufeff", "\u00a0", "\x7f", "\x1b[0m", "😀", "é", "\\", '"', ":", " ", "data: ", "</script>"];
