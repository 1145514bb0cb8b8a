package logread

import (
	"time"

	"github.com/lni/dragonboat/v4/raftio"

	"dmalloc/internal/server/company/owner/tanlog"
)

type replicaKey struct{ shard, replica uint64 }

// Wrap returns db with sequential replay, bounded reads and a cache. election is the election timeout. records has the positions
// of each replica's entries in the log files, from tanlog.Check. Wrap takes ownership of that map, and empties it.
func Wrap(db raftio.ILogDB, election time.Duration, records map[tanlog.ReplicaID][]tanlog.Record) raftio.ILogDB {
	replaying := newReplayLog(db, records)
	bounded := &boundedLog{ILogDB: replaying}
	return newReadCache(bounded, election)
}
