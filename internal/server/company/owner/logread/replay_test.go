package logread

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/logger"
	"github.com/lni/dragonboat/v4/plugin/tan"
	"github.com/lni/dragonboat/v4/raftio"
	pb "github.com/lni/dragonboat/v4/raftpb"
	"github.com/lni/vfs"

	"dmalloc/internal/server/company/owner/tanlog"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func openTan(t *testing.T, dir string) raftio.ILogDB {
	t.Helper()
	logger.GetLogger("tan").SetLevel(logger.ERROR)
	cfg := config.NodeHostConfig{Expert: config.ExpertConfig{FS: vfs.Default, LogDB: config.GetTinyMemLogDBConfig()}}
	cfg.Expert.LogDB.KVWriteBufferSize = 1 << 10
	db, err := tan.Factory.Create(cfg, nil, []string{dir}, nil)
	must(t, err)
	return db
}

// countedLog counts the reads of entries, but not the lookups of terms.
type countedLog struct {
	raftio.ILogDB
	reads int
}

func (l *countedLog) IterateEntries(ents []pb.Entry, size, shard, replica, low, high, maxSize uint64) ([]pb.Entry, uint64, error) {
	if maxSize > 0 {
		l.reads++
	}
	return l.ILogDB.IterateEntries(ents, size, shard, replica, low, high, maxSize)
}

// A replay returns the entries that were written last, although new leaders have overwritten the ends of earlier files. After a
// clean stop, it needs no read from tan.
func TestReplayReturnsTheFinalEntries(t *testing.T) {
	for seed := range uint64(6) {
		rnd, dir, crash := rand.New(rand.NewPCG(seed, 0)), t.TempDir(), seed%2 == 1
		var want []pb.Entry
		term := uint64(0)
		for file := range 3 {
			db := openTan(t, dir)
			for i := range 8 {
				if i == 0 || rnd.IntN(4) == 0 {
					term, want = term+1, want[:max(0, len(want)-rnd.IntN(6))]
				}
				u := pb.Update{ShardID: 1, ReplicaID: 1, State: pb.State{Term: term}}
				for range 1 + rnd.IntN(4) {
					e := pb.Entry{Index: uint64(len(want) + 1), Term: term, Cmd: make([]byte, 1+rnd.IntN(1<<rnd.IntN(19)))}
					e.Cmd[0] = byte(rnd.Uint32())
					want, u.EntriesToSave = append(want, e), append(u.EntriesToSave, e)
				}
				if file == 2 && i == 7 {
					u.Commit = uint64(len(want))
				}
				must(t, db.SaveRaftState([]pb.Update{u}, 1))
			}
			must(t, db.Close())
		}
		if indexes, _ := filepath.Glob(filepath.Join(dir, "tandb", "node-1-1", "*.index")); crash {
			must(t, os.Remove(indexes[len(indexes)-1]))
		}
		report, err := tanlog.Check(dir)
		must(t, err)
		inner := &countedLog{ILogDB: openTan(t, dir)}
		log := newReplayLog(inner, report.Records)
		_, err = log.ReadRaftState(1, 1, 0)
		must(t, err)
		for low, end := uint64(1), uint64(len(want)+1); low < end; {
			limit := 1 + rnd.Uint64N(1<<20)
			got, size, err := log.IterateEntries(nil, 0, 1, 1, low, end, limit)
			n := uint64(len(got))
			if err != nil || n == 0 || low+n < end && size <= limit || !reflect.DeepEqual(got, want[low-1:low-1+n]) {
				t.Fatalf("seed %d: %d wrong entries from %d on, size %d, %v", seed, n, low, size, err)
			}
			if low += n; low < end && n > 1 {
				low-- // as Dragonboat does
			}
		}
		if !crash && inner.reads > 0 || len(log.replays) > 0 {
			t.Errorf("seed %d: %d reads from tan, and %d replays are left", seed, inner.reads, len(log.replays))
		}
		must(t, log.Close())
	}
}
