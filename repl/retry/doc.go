// Package retry has the shell command `again`, which retries a change whose outcome is unknown.
package retry
