// Package receipts has the shell commands that prove changes: receipt and keys.
package receipts
