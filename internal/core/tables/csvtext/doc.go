// Package csvtext handles CSV as text, independently of tables: how a cell is escaped, how people write numbers, how lines divide
// into cells, and which delimiter and header a file has.
//
// A dialect is a delimiter and a way of quoting. A sample is the first rows of a file as one dialect splits them. A candidate is a
// sample together with the row at which its table begins, below any titles and comments. The fit of a candidate rates how well the
// other rows match that one.
//
// [Start.Guess] takes a sample in every dialect (sample.go), makes a candidate of each, and drops the candidates that another one
// excludes (dialect.go). It then judges whether the first row is a header, by comparing it with the rows below (verdict.go).
//
//	CSVTEXT1  Guess returns a header only if one plausible reading remains. Otherwise it returns a [Doubt], whose option settles it.
//
// It sees only the beginning of a file. The caller must check that all other rows fit. Next: package tablefile, which does that,
// and whose tests cover this package.
package csvtext
