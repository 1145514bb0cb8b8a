// Package document has the documents that several people edit at once: what they are, how two of them differ, and how an edit is
// merged into what others have made of the document meanwhile.
//
//	a copy:     Commit ──▶ changes ──Annotate──▶ Edit ────▶ the log: Merge(stored, edit) ──▶ next, report
//	                                                                        │
//	            what is shown ◀──Rebase◀──MarkSynced◀───────────────────────┘
//
//	DOCUMENT1  Equal documents have equal hashes, after every operation.
//	DOCUMENT2  Replay(a, Diff(a, b)) is b.
//	DOCUMENT3  Any changes on any document end in a valid one, and those that could not be done are named.
//	DOCUMENT4  An edit whose id is remembered is done once. An older one overwrites and removes nothing that others have changed since.
//	DOCUMENT5  What an edit has overwritten or removed without its writer having seen it is in its report, as it was.
//	DOCUMENT6  Equal stored bytes and equal edits give equal bytes, on every owner and in every version of this program.
//	DOCUMENT7  Nothing changes a document that was handed out. Each operation returns a new one, which shares what is the same.
//	DOCUMENT8  The parser stops at the first entry, change, member or level past a limit, and builds nothing beyond it.
//
// An entry's body is text: nothing here looks into it but the reader of JSON. The package draws no ids. Callers hand them in.
//
// Stored bytes and edits are described in stored.go and edit.go, and docs/design/documents.md says why they are as they are. Next: package
// client, which reads and edits documents of a cluster.
package document
