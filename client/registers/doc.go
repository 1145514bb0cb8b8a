// Package registers is the client of dmalloc's leaderless, quorum-replicated atomic registers.
package registers
