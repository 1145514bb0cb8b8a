// Package scripts tests how run.sh selects a Go toolchain and reports the build. The tests run a copy of the script against
// fake go commands (testdata/go), so they compile and download nothing.
package scripts
