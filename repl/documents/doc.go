// Package documents has the shell commands that use documents and their namespaces: doc and ns.
//
// # Terms
//
//	name      a document's name is NAMESPACE/ID
//	rev       a document's revision, which grows with each change
//	sig       the version of one entry, which is regenerated at each change of the entry
//	change    one operation, such as inserting an entry. Its field Was has the sig or the link that the writer saw.
//	edit      a list of changes that is applied at once
//	link      a reference to the next document of a list, or to its first document (the head)
//	hash      a checksum of a document's content, with which users compare copies
//	pager     the setting that determines how a namespace stores its documents; a custom pager is a user's program
//
// # Conventions
//
// Feature describes the commands to the shell (package repl). The shell checks a line against the command's forms, and then
// calls its function with the shell s and the call c. The function returns a repl.Result, which the shell prints as a table, CSV
// or JSON.
//
//   - c.Args has the words after the command's name, without the options. A subcommand is c.Args[0].
//   - A command that is marked Long has no overall timeout. It calls c.RequestContext to limit a single request.
//   - In a Result, Fields are for JSON, and Columns and Rows for tables and CSV. Right marks the right-aligned columns. In table
//     output, Text replaces the rows. Note goes to standard error.
//   - format.Escape(text, false) makes text safe for a terminal. With true, it keeps newlines and tabs.
//   - repl.StateOf returns a map in which the package keeps state between the commands of one shell.
//   - repl.Partial lets a listing return what it can get while some companies are down.
//   - s.Tx is the transaction between `begin` and `commit`, or nil. s.Heap and heap(s) are both the cluster, as seen from that
//     transaction. s.Heap has the methods that all commands share, and heap(s) those of this package.
package documents
