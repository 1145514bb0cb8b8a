package logread

import (
	"time"

	"github.com/lni/dragonboat/v4/raftio"

	"dmalloc/internal/server/company/owner/tanlog"
)

type replicaKey struct{ shard, replica uint64 }

// Wrap returns db with bounded and cached reads. election is the election timeout, and records is what the check of the files
// has found.
func Wrap(db raftio.ILogDB, election time.Duration, records map[tanlog.ReplicaID][]tanlog.Record) raftio.ILogDB {
	replaying := newReplayLog(db, records)
	bounded := &boundedLog{ILogDB: replaying}
	return newReadCache(bounded, election)
}
