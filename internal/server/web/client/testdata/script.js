// The module under test: the source files, or the bundled /client.js in the file that DMALLOC_SCRIPT names.

/** @type {typeof import("../client.js")} */
const client = await import(process.env.DMALLOC_SCRIPT ?? "../client.js");

export const { open } = client;
