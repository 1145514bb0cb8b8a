// What dmalloc-bench compare measures PouchDB with.
//
//   node sync.js serve PORT DOCUMENTS BYTES   a server of PouchDB's makers, with so many documents; its files are beside this one
//   node sync.js copy URL DIRECTORY           copies them into a new database, and again: {"first":SECONDS,"next":SECONDS}
"use strict";

const PouchDB = require("pouchdb");

const rows = 10; // of a document

async function serve(port, documents, bytes) {
  const Kept = PouchDB.defaults({ prefix: __dirname + "/served/" });
  require("fs").mkdirSync(__dirname + "/served", { recursive: true });
  const db = new Kept("measured");
  const text = "x".repeat(Math.floor(bytes / rows) - 40);
  for (let i = 0; i < documents; i += 500) {
    const some = [];
    for (let j = i; j < Math.min(i + 500, documents); j++) {
      const entries = [];
      for (let k = 0; k < rows; k++) {
        entries.push({ _id: `e${k}`, _sig: `s${j}`, text });
      }
      some.push({ _id: `d${j}`, entries });
    }
    await db.bulkDocs(some);
  }
  const app = require("express")();
  app.use("/", require("express-pouchdb")(Kept, { mode: "minimumForPouchDB", inMemoryConfig: true, logPath: __dirname + "/served.log" }));
  app.listen(port, "127.0.0.1");
}

async function copy(url, directory) {
  const seconds = async () => {
    const db = new PouchDB(directory + "/copy");
    const begin = process.hrtime.bigint();
    const done = await db.replicate.from(url + "/measured", { batch_size: 1000 });
    const took = Number(process.hrtime.bigint() - begin) / 1e9;
    if (!done.ok) {
      throw new Error(JSON.stringify(done));
    }
    const { doc_count: count } = await db.info();
    await db.close();
    return { took, count };
  };
  const first = await seconds();
  const next = await seconds();
  console.log(JSON.stringify({ first: first.took, next: next.took, documents: next.count }));
}

const [what, ...args] = process.argv.slice(2);
(what === "serve" ? serve(+args[0], +args[1], +args[2]) : copy(args[0], args[1])).catch((e) => {
  console.error(e);
  process.exit(1);
});
