// The part of IndexedDB that keeper.js uses. With it, the links of a test share their copies, as the tabs of a browser do.

/** The records of each database, by name. @type {Map<string, Map<string, any>>} */
export const databases = new Map();

/**
 * A request that succeeds in a later task. Its transaction completes in the same task, so transactions never overlap.
 * @param {() => unknown} read
 * @param {any} [transaction]
 */
function request(read, transaction) {
  /** @type {any} */
  const pending = {};
  setImmediate(() => {
    pending.result = read();
    pending.onsuccess();
    transaction?.oncomplete?.();
  });
  return pending;
}

/** @param {Map<string, any>} records */
function begin(records) {
  const unsaved = () => structuredClone([...records.values()].filter((record) => record.unsaved));
  /** @type {object} */
  const transaction = {
    objectStore: () => ({
      get: (/** @type {string} */ name) => request(() => structuredClone(records.get(name)), transaction),
      put: (/** @type {any} */ record) => records.set(record.name, structuredClone(record)),
      index: () => ({ getAll: () => request(unsaved) }),
    }),
  };
  return transaction;
}

export const indexedDB = {
  /** @param {string} name */
  open(name) {
    const records = databases.get(name) ?? new Map();
    databases.set(name, records);
    return request(() => ({ transaction: () => begin(records) }));
  },
};
