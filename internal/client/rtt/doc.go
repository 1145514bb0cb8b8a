// Package rtt estimates round-trip times and derives timeouts from them, as RFC 6298 does for TCP.
package rtt
