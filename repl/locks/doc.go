// Package locks has the shell commands that use distributed locks: lock, unlock and locks.
package locks
