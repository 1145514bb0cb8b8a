package owner

import "dmalloc/message"

// A company starts a new generation when it is recovered or restored. Each generation is a separate Raft group, so messages from
// the replicas of an earlier one never reach those of a later one, even if all of the old replicas return. The group's shard ID
// holds both numbers:
//
//	63        32 31         0
//	 generation   company
//
// Outside Raft, a term has the generation in the same bits. Such global terms keep growing when Raft's terms start over, so the
// company's state and its clients can compare them without knowing about generations.
//
// A global log index also includes the generation, but in higher bits, because indexes grow faster than terms. Indexes are
// compared across generations: as lease tokens, as the positions of stored replies, and as the position that a lease holder has
// seen. A later generation never reuses the index of an entry that an earlier one has lost.
const (
	generationBits = 32
	indexBits      = message.IndexBits
)

// shardOf returns the ID of the Raft group of one generation of a company.
func shardOf(id message.CompanyID, generation uint64) uint64 {
	return uint64(id) | generation<<generationBits
}

// splitShard is the inverse of shardOf.
func splitShard(shard uint64) (id message.CompanyID, generation uint64) {
	return message.CompanyID(shard & (1<<generationBits - 1)), shard >> generationBits
}

// globalTerm adds the generation to a Raft term. Term 0, which means none, stays 0.
func globalTerm(generation, term uint64) uint64 {
	if term == 0 {
		return 0
	}
	return term | generation<<generationBits
}

// raftTerm is the inverse of globalTerm.
func raftTerm(term uint64) uint64 { return term & (1<<generationBits - 1) }

// globalIndex adds the generation to a Raft log index. Index 0, which means none, stays 0.
func globalIndex(generation, index uint64) uint64 {
	if index == 0 {
		return 0
	}
	return index + generation<<indexBits
}

// FirstIndex returns the global index at which a generation begins. It is above every index and token of earlier generations, and
// not above any of this one.
func FirstIndex(generation uint64) uint64 { return generation << indexBits }

// raftIndex is the inverse of globalIndex. It returns 0 for an index of an earlier generation, which names no entry of this one.
func raftIndex(generation, global uint64) uint64 {
	return global - min(global, generation<<indexBits)
}
