// Package stub is a fake cluster for the tests of the shell. It does not import package repl, so that the tests in that
// package can use it too. What commands do to a real cluster is tested in internal/integration/shell_*_test.go.
package stub
