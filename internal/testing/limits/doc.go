// Package limits holds only tests. They keep docs/reference/limits.md, the constants in the source and the running program in
// agreement.
//
// Each limit is a constant beside the code that enforces it, and a row in table_test.go that names the constant and says
// how a user reaches it. TestManual generates the manual's table from the rows. TestLimits makes a request at each limit,
// just beyond it and far beyond it, on real processes whose memory and processor time are capped. It has the build tag long.
//
// To add a limit, add its row and run
//
//	DMALLOC_REWRITE=1 go test -tags long ./internal/testing/limits
package limits
