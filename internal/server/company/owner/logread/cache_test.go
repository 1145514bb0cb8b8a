package logread

import (
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lni/dragonboat/v4/raftio"
	pb "github.com/lni/dragonboat/v4/raftpb"
	"pgregory.net/rapid"
)

// memoryLog is the log of one replica, from index 1 on.
type memoryLog struct {
	raftio.ILogDB
	entries []pb.Entry
	reads   int
}

func (l *memoryLog) IterateEntries(ents []pb.Entry, size, _, _, low, high, maxSize uint64) ([]pb.Entry, uint64, error) {
	l.reads++
	for _, e := range l.entries[low-1 : high-1] {
		if ents, size = append(ents, e), size+uint64(e.SizeUpperLimit()); size > maxSize {
			break
		}
	}
	return ents, size, nil
}

func (l *memoryLog) SaveRaftState(updates []pb.Update, _ uint64) error {
	for _, u := range updates {
		l.entries = append(l.entries[:u.EntriesToSave[0].Index-1], u.EntriesToSave...)
	}
	return nil
}

func (l *memoryLog) Close() error { return nil }

// The cache never returns an entry or a term that a new leader has overwritten.
func TestReadCacheAgreesWithTheLog(t *testing.T) {
	hits := 0
	rapid.Check(t, func(t *rapid.T) {
		log := &memoryLog{}
		cache := newReadCache(log, 0) // every read is slow
		defer cache.Close()
		for term := range uint64(30) {
			from := rapid.Uint64Range(1, uint64(len(log.entries))+1).Draw(t, "from")
			var u pb.Update
			for i := range rapid.Uint64Range(1, 6).Draw(t, "entries") {
				u.EntriesToSave = append(u.EntriesToSave, pb.Entry{Index: from + i, Term: term, Cmd: []byte{byte(term)}})
			}
			if err := cache.SaveRaftState([]pb.Update{u}, 1); err != nil {
				t.Fatal(err)
			}
			for range 4 {
				low := rapid.Uint64Range(1, uint64(len(log.entries))).Draw(t, "low")
				high := rapid.Uint64Range(low+1, uint64(len(log.entries))+1).Draw(t, "high")
				limit, reads := rapid.Uint64Range(1, 1000).Draw(t, "limit"), log.reads
				got, size, err := cache.IterateEntries(nil, 0, 0, 0, low, high, limit)
				n := uint64(len(got))
				if err != nil || n == 0 || n > high-low || n < high-low && size <= limit || !reflect.DeepEqual(got, log.entries[low-1:low-1+n]) {
					t.Fatalf("entries %d to %d: %v, size %d, %v", low, high, got, size, err)
				}
				if log.reads == reads {
					hits++
				}
				if got, _, err = cache.IterateEntries(nil, 0, 0, 0, low, low+1, 0); err != nil || len(got) != 1 || got[0].Term != log.entries[low-1].Term {
					t.Fatalf("term of entry %d: %v, %v", low, got, err)
				}
			}
		}
	})
	if hits == 0 {
		t.Error("no entry came from the cache")
	}
}

func TestReadCacheKeepsOnlyWhatRepeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, data := &memoryLog{}, make([]byte, cachedBytes/3)
		for i := range uint64(4) {
			log.entries = append(log.entries, pb.Entry{Index: i + 1, Term: 1, Cmd: data})
		}
		expect := func(what string, cache *readCache, maxSize uint64, want int, indexes ...uint64) {
			t.Helper()
			log.reads = 0
			for _, i := range indexes {
				if _, _, err := cache.IterateEntries(nil, 0, 0, 0, i, i+1, maxSize); err != nil {
					t.Fatal(err)
				}
			}
			if log.reads != want {
				t.Errorf("%s: %d reads of the log, want %d", what, log.reads, want)
			}
		}
		fast, slow := newReadCache(log, time.Hour), newReadCache(log, 0)
		defer slow.Close()
		expect("a term", fast, 0, 1, 4, 4, 4)
		expect("fast reads", fast, 1, 3, 4, 4, 4)
		expect("slow reads that advance", slow, 1, 4, 1, 2, 3, 4)
		expect("slow reads that repeat", slow, 1, 2, 3, 4, 3, 4)
		expect("more than the cache holds", slow, 1, 2, 1, 4, 3)
		time.Sleep(cachedFor + time.Second)
		expect("after the entries have expired", slow, 1, 1, 3)
	})
}
