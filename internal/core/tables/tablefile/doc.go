// Package tablefile reads and writes the rows of a table, or the documents of a namespace, as CSV and JSON Lines.
//
// A [Writer] produces one canonical form. [File.Read] also accepts the forms that spreadsheets, databases and scripts write: other
// delimiters, quotings, encodings and number formats, titles, comments, and loosely spelled headers. [File.Infer] derives a table's
// definition from a file. All three stream, and hold one row at a time. docs/reference/import.md specifies the formats.
//
// A CSV file passes through these steps. Package csvtext splits its lines, and finds the candidates for its header.
//
//	input.go ──▶ header.go ──▶ quoting.go ──▶ infer.go, evidence.go ──▶ records.go, csv.go
//	encoding     header        quotes         types and key            rows
//
// A pass is one reading of the file from its beginning, and an import takes several. An export is a file that a Writer wrote. Such a
// file is recognized by its header, because it must be read back without any question.
//
//	TABLEFILE1  Reading what a Writer wrote gives the same keys, stored values and deadlines, and asks no question.
//	TABLEFILE2  No cell that a Writer wrote acts as a formula in a spreadsheet, and no output contains a terminal control character.
//	TABLEFILE3  A reading is used only if it explains every line, and no other plausible reading does. Otherwise the pass ends with
//	            a [Question]. The caller sets the option that it names, and opens the file again.
//	TABLEFILE4  An error in a row names its line and, if one cell or character is at fault, its column.
//	TABLEFILE5  The [Report] counts every line that is skipped, and every cell that is not stored as it is written.
//	TABLEFILE6  A quoted cell is never stored as a number or a boolean that reads back differently, unless the table's type or the
//	            option Decimal says so.
//
// testdata/corpus.txt pins the results for files as common programs write them. They must not change from one release to the next.
//
// Duplicate keys are the caller's concern, because finding them takes more than one row. See client/transfer, and
// [File.KeyQuestion].
package tablefile
