// Package board is the memory file that a node's mapd shares with its programs for POSIX synchronization. It has the futex words
// on which threads sleep, and a slot for each thread that uses a mutex. The C library has the same layout in board.h.
//
// A bucket is a futex word that stands for all synchronization objects whose address hashes to it. An owner ID identifies a
// thread in the whole cluster, and is what a mutex records as its holder. A robust mutex is one that is released when its holder
// dies.
//
//	BOARD1  A thread sets the low bit of a bucket, checks its condition again, and sleeps on the bucket. Waking increments the bucket
//	        and wakes all its sleepers, so neither a hash collision nor the death of a woken thread loses a wake-up.
//	BOARD2  A slot contains a local robust mutex that its thread never unlocks. The kernel marks it when the thread exits or execs,
//	        so the slot tells whether an owner ID is alive.
//	BOARD3  A thread counts a robust mutex in its slot before it acquires it, and until it has released it.
package board
