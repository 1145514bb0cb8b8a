// Package transactions has the shell commands that open and end a transaction: begin, commit and abort.
package transactions
