// Package stub is a fake cluster for the tests of the shell. It does not import package repl, so that the tests in that
// package can use it too. internal/integration/shell_*_test.go tests the commands against a real cluster.
package stub
