package logread

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lni/dragonboat/v4/raftio"
	pb "github.com/lni/dragonboat/v4/raftpb"
)

// longLog is a log of equally sized entries, whose IterateEntries behaves like Dragonboat's.
type longLog struct {
	raftio.ILogDB
	entry        uint64
	largestLimit uint64 // the largest maxSize that it was given
}

func (l *longLog) IterateEntries(ents []pb.Entry, size, _, _, low, high, maxSize uint64) ([]pb.Entry, uint64, error) {
	l.largestLimit = max(l.largestLimit, maxSize)
	for ; low < high && (maxSize == 0 || size <= maxSize); low++ {
		ents = append(ents, pb.Entry{Index: low})
		size += l.entry
	}
	return ents, size, nil
}

// A read stays within the limits, and its size tells whether more entries follow.
func TestLogReadsAreBounded(t *testing.T) {
	for _, row := range []struct {
		name              string
		entry, high, most uint64
		entries           int
		more              bool
		asked             uint64
	}{
		{"all of it", 1 << 20, 3, 64 << 20, 2, false, MaxBytes},
		{"exactly a piece", 1 << 20, 5, 64 << 20, 4, false, MaxBytes},
		{"a piece of it", 1 << 20, 100, 64 << 20, 5, true, MaxBytes},
		{"one that is larger", 8 << 20, 100, 64 << 20, 1, true, MaxBytes},
		{"one that is larger and the last", 8 << 20, 2, 64 << 20, 1, true, MaxBytes},
		{"less than a piece", 1 << 20, 100, 2 << 20, 3, true, 2 << 20},
		{"many", 100, 1000, 64 << 20, MaxEntries, true, MaxBytes},
		{"as many as a piece has", 100, 1 + MaxEntries, 64 << 20, MaxEntries, false, MaxBytes},
		{"its term", 1 << 20, 2, 0, 1, true, 0},
	} {
		l := &longLog{entry: row.entry}
		ents, size, err := (&boundedLog{ILogDB: l}).IterateEntries(nil, 0, 1, 1, 1, row.high, row.most)
		if err != nil || len(ents) != row.entries || size > row.most != row.more || l.largestLimit != row.asked {
			t.Errorf("%s: %d entries, more: %v, asked for %d bytes, %v", row.name, len(ents), size > row.most, l.largestLimit, err)
		}
	}
}

// slowLog takes a tenth of a second for each read.
type slowLog struct{ longLog }

func (l *slowLog) IterateEntries(ents []pb.Entry, size, shard, replica, low, high, maxSize uint64) ([]pb.Entry, uint64, error) {
	time.Sleep(100 * time.Millisecond)
	return l.longLog.IterateEntries(ents, size, shard, replica, low, high, maxSize)
}

func TestReadAfterASlowReadIsSmaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &boundedLog{ILogDB: &slowLog{longLog{entry: 1 << 20}}}
		for i, want := range []int{5, 1, 5} {
			if ents, _, err := p.IterateEntries(nil, 0, 1, 1, 1, 1000, 64<<20); err != nil || len(ents) != want {
				t.Errorf("read %d: %d entries, want %d; %v", i, len(ents), want, err)
			}
			time.Sleep(time.Duration(i) * time.Second)
		}
	})
}

func (*longLog) SaveRaftState([]pb.Update, uint64) error { return nil }

func TestBusyLogReadsAreSmaller(t *testing.T) {
	p := &boundedLog{ILogDB: &longLog{entry: 100}}
	if err := p.SaveRaftState([]pb.Update{{ShardID: 1, EntriesToSave: make([]pb.Entry, 1)}, {ShardID: 2}}, 0); err != nil {
		t.Fatal(err)
	}
	if p.busyUntil[1].Load() == 0 {
		t.Fatal("an append does not make the log busy")
	}
	p.busyUntil[1].Add(int64(time.Hour))
	for shard, want := range map[uint64]int{1: maxBusyReadEntries, 2: MaxEntries} {
		if ents, size, err := p.IterateEntries(nil, 0, shard, 1, 1, 1000, 1<<20); err != nil || len(ents) != want || size <= 1<<20 {
			t.Errorf("shard %d: %d entries, size %d, %v", shard, len(ents), size, err)
		}
	}
}
