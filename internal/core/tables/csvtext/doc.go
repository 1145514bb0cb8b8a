// Package csvtext handles CSV as text, independently of tables: how a cell is escaped, how people write numbers, how lines divide
// into cells, and which delimiter and header a file has.
//
// [Start.Guess] splits the first rows in every dialect (sample.go), skips the titles and comments of each, and drops the candidates
// that another one excludes (dialect.go). It then compares the first row with those below it (verdict.go).
//
//	CSVTEXT1  Guess returns a header only if one plausible reading remains. Otherwise it returns a [Doubt], whose option settles it.
//
// It sees only the beginning of a file. The caller must check that all other rows fit. Next: package tablefile, which does that,
// and whose tests cover this package.
package csvtext
