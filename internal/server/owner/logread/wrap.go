package logread

import (
	"time"

	"github.com/lni/dragonboat/v4/raftio"
)

type replicaKey struct{ shard, replica uint64 }

// Wrap returns db with bounded and cached reads. election is the election timeout.
func Wrap(db raftio.ILogDB, election time.Duration) raftio.ILogDB {
	return newReadCache(&boundedLog{ILogDB: db}, election)
}
