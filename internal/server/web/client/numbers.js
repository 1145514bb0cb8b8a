// Keeps the numbers of other programs as they wrote them. An edit sends a whole entry, so it would otherwise round a 64-bit ID in
// a field that it does not touch.
//
//   in the JSON           in the page        kept in
//   1.5                   a number
//   1.50, 1e3, -0         a number           spellings, by the object or array that holds it
//   1234567890123456789   an ExactNumber     itself, so that it also survives the page's own copying

/** JSON, with the methods that TypeScript does not declare. @type {JSON & {rawJSON(text: string): object, isRawJSON(value: unknown): boolean}} */
const fullJSON = /** @type {any} */ (JSON);

/** Matches JSON that may have a number which JavaScript writes differently. Parsing with a reviver is much slower. */
const unusualNumber = /(?:^|[:,[])\s*(?:-0|-?\d+[.eE]|-?\d{16})/;

/** @type {WeakMap<object, Map<string, string>>} */
const spellings = new WeakMap();

/** A number that JavaScript would round. Arithmetic uses the rounded value, and text and JSON have all the digits. */
class ExactNumber extends Number {
  #source;

  /** @param {string} source */
  constructor(source) {
    super(source);
    this.#source = source;
  }

  /** @param {number} [radix] */
  toString(radix = 10) {
    return radix === 10 ? this.#source : super.toString(radix);
  }

  toJSON() {
    return fullJSON.rawJSON(this.#source);
  }
}

/** @param {string} number */
function significantDigits(number) {
  return number.replace(/e.*|[-.]/gi, "").replace(/^0+|(?<!0)0+$/g, "");
}

/**
 * Returns what a member of holder becomes whose JSON is the number source.
 * @param {object} holder
 * @param {string} key
 * @param {string} source
 */
function readNumber(holder, key, source) {
  const value = Number(source);
  if (String(value) === source) {
    return value;
  }
  if (significantDigits(String(value)) !== significantDigits(source)) {
    return new ExactNumber(source);
  }
  spellings.set(holder, (spellings.get(holder) ?? new Map()).set(key, source));
  return value;
}

/**
 * Returns a member's JSON if it is a number that JavaScript writes differently.
 * @param {any} holder
 * @param {string} key
 */
function sourceOf(holder, key) {
  return holder[key] instanceof ExactNumber ? String(holder[key]) : spellings.get(holder)?.get(key);
}

/**
 * Returns a member in a form that JSON.stringify writes as it was read.
 * @param {any} holder
 * @param {string} key
 * @param {unknown} value of the member
 */
export function asWritten(holder, key, value) {
  const source = spellings.get(holder)?.get(key);
  return source !== undefined && Object.is(Number(source), value) ? fullJSON.rawJSON(source) : value;
}

/**
 * Returns a shallow copy of an object, with each member as asWritten returns it. Spreading the object would lose its spellings.
 * @param {object} holder
 * @returns {{[member: string]: any}}
 */
export function writtenMembers(holder) {
  return Object.fromEntries(Object.entries(holder).map(([key, value]) => [key, asWritten(holder, key, value)]));
}

/**
 * Whether a value is a number from JSON.rawJSON.
 * @param {any} value
 */
export function isRawNumber(value) {
  return isRawJSON(value) && /^[-\d]/.test(value.rawJSON);
}

/** @param {unknown} value */
export function isRawJSON(value) {
  return fullJSON.isRawJSON?.(value) ?? false;
}

/**
 * JSON.parse, without rounding.
 * @param {string} text
 */
export function parseExactly(text) {
  return JSON.parse(text, unusualNumber.test(text) ? reviveNumber : undefined);
}

/**
 * @this {object}
 * @param {string} key
 * @param {unknown} value
 * @param {{source: string}} [context] older browsers pass none
 */
function reviveNumber(key, value, context) {
  if (typeof value !== "number") {
    return value;
  }
  if (!context && Math.abs(value) > Number.MAX_SAFE_INTEGER) {
    throw new RangeError(`this browser would round the number in ${key}; update the browser`);
  }
  return context ? readNumber(this, key, context.source) : value;
}

/**
 * JSON.stringify, with the numbers from parseExactly as they were read.
 * @param {object} value
 */
export function stringifyExactly(value) {
  return JSON.stringify(value, function (key, member) {
    return asWritten(this, key, member);
  });
}

/** A member of an object or array, and its JSON. @typedef {[holder: any, key: string, source: string]} KeptNumber */

/**
 * Lists the numbers that a structured clone of a value would lose. If both are cloned together, restoreNumbers repairs the clone,
 * because cloning keeps references. It does not recurse, because other programs may have stored very deep values.
 * @param {object} value
 */
export function listNumbers(value) {
  /** @type {KeptNumber[]} */
  const all = [];
  const queue = [value];
  for (const holder of queue) {
    for (const [key, member] of Object.entries(holder)) {
      const source = sourceOf(holder, key);
      if (source !== undefined) {
        all.push([holder, key, source]);
      } else if (member && typeof member === "object") {
        queue.push(member);
      }
    }
  }
  return all;
}

/** @param {KeptNumber[]} all */
export function restoreNumbers(all) {
  for (const [holder, key, source] of all) {
    holder[key] = readNumber(holder, key, source);
  }
}
