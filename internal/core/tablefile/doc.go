// Package tablefile reads and writes the rows of a table, or the documents of a namespace, as CSV and JSON Lines.
//
// A [Writer] produces one canonical form. [Read] also accepts the forms that spreadsheets save: other delimiters, encodings and
// number formats, title rows, and loosely spelled headers. [Infer] derives a table's definition from a file. All three stream, and
// hold one row at a time. docs/reference/import.md specifies the formats.
//
//	TABLEFILE1  Reading what a Writer wrote gives the same keys, stored values and deadlines, and asks no question.
//	TABLEFILE2  No cell that a Writer wrote acts as a formula in a spreadsheet, and no output contains a terminal control character.
//	TABLEFILE3  Input with two plausible meanings ends the pass with a [Question]. The caller sets the option that it names, and
//	            reads the file again.
//	TABLEFILE4  An error in a row names its line and, if one cell or character is at fault, its column.
//
// Duplicate keys are the caller's concern, because finding them takes more than one row. See client/transfer.
package tablefile
