// Package history keeps the lines that were typed at the shell, and saves them in a file for later sessions.
package history
