// Package document implements documents that several users edit concurrently: their representation, diffs, and the merge of an
// edit into a document that others have changed in the meantime.
//
//	a copy:     Commit ──▶ changes ──Annotate──▶ Edit ────▶ the log: Merge(stored, edit) ──▶ next, report
//	                                                                        │
//	            visible state ◀──Rebase◀──MarkSynced◀───────────────────────┘
//
// # Terms
//
//   - entry: one JSON object of a document. It has an ID, a sig and a body, which is the rest of its members.
//   - sig: a short text that changes whenever an entry does. Entries are compared by their sigs. It is not a cryptographic
//     signature, and to "sign" an entry means only to give it a sig.
//   - link: the ID of another document, in Head, Next or Prev. Links join documents into a longer list.
//   - keyed document: one whose entries are sorted by ID, and not in an order that users choose. JSON calls its type "hash".
//   - change: one insertion, removal, modification or move of an entry, or a new value of a link. JSON writes these as +, -, M,
//     >, HEAD_M and NEXT_M.
//   - annotation: the part of a change that says what its writer saw, so that a merge can detect conflicts.
//   - edit: a list of changes with an ID, which a company applies atomically.
//   - version, rev: the number that a company gives to each state of a document.
//   - history: the IDs and reports of the last edits, which are stored with a document so that retries are recognized.
//   - report: the outcome of an edit: the new hash, the conflicts, and the changes that were skipped.
//   - guard: an optional limit on the work of a function, for input from outside (limits.go).
//   - walker: the reader of JSON that is known to be valid (walk.go). It and parser, the reader of the binary encodings
//     (bytes.go), keep their first error, so callers check for it once, at the end.
//
// # Invariants
//
//	DOCUMENT1  Equal documents have equal hashes, after every operation.
//	DOCUMENT2  Replay(a, Diff(a, b)) is b.
//	DOCUMENT3  Any changes applied to any document give a valid document, and the changes that were skipped are reported.
//	DOCUMENT4  An edit whose ID is still in the document's history is applied once. An older one overwrites and removes
//	    nothing that others have changed since.
//	DOCUMENT5  If an edit overwrites or removes content that its writer had not seen, the report includes that content.
//	DOCUMENT6  Equal stored bytes and equal edits give equal bytes, on every owner and in every version of this program.
//	DOCUMENT7  Documents are immutable. Each operation returns a new one, which shares the unchanged parts.
//	DOCUMENT8  The parser stops at the first entry, change, member or level past a limit, and builds nothing beyond it.
//
// Only the JSON reader looks inside an entry's body. The package generates no random IDs; callers pass them in.
//
// stored.go and edit.go describe the encodings, and docs/design/documents.md gives the reasons for them. Next: package client,
// which reads and edits the documents of a cluster.
package document
