// Package linear checks that a history of reads and writes of registers is linearizable, for tests in which many writes
// have an unknown outcome.
//
// Such a write may take effect at any later time, so it is concurrent with the rest of the history, and the time that
// porcupine needs grows exponentially with the number of these writes. If every write has a different value, the reads
// show what became of each one, and the search does not have to guess.
package linear
