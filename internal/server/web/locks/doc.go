// Package locks has the HTTP routes for named locks with fencing tokens.
package locks
