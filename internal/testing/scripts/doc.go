// Package scripts tests how run.sh selects a Go toolchain and reports the build, and how .ci/run schedules its steps. The tests run
// copies of the scripts against fake go commands (testdata/go) and fake steps, so they compile and download nothing.
package scripts
