// Package keyed has what the commands for tables and for documents share, because a namespace is stored as a table: import,
// export, and parts of their listings.
//
// A table's keys are divided into slots by their hash, and each slot is stored by one company (shard). Slots move between
// companies.
//
// A command is a function that gets the shell s and the call c. c.Verb.Name is kv for a table, and doc for a namespace.
// c.Args[0] is the subcommand, c.Args[1] the table or namespace, and c.Args[2] the file of an import or export. The shell prints
// the repl.Result: Fields as JSON, Columns and Rows as a table or CSV, or Text in place of the table. Note goes to standard
// error.
package keyed
