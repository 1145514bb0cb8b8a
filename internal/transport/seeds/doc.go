// Package seeds connects to a cluster through a list of addresses, of which any may be down or silent.
//
// [First] starts the attempts in order and lets them overlap, as Happy Eyeballs (RFC 8305) does. The first address is
// preferred, a refused connection costs no time, and a silent address costs a fraction of a second.
//
// Each attempt has a goroutine, and First waits for all of them.
//
// Next: package client, whose Dial takes such a list.
package seeds
