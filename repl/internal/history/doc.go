// Package history keeps the lines that were typed at the shell, and the file in which they outlive it.
package history
