// Package retry has the shell commands that retry a change whose outcome is unknown: again.
package retry
