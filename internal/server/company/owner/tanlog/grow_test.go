package tanlog

import (
	"fmt"
	"path/filepath"
	"testing"
	"testing/synctest"

	"dmalloc/internal/testing/slow"
)

// Check handles log rotation: a full log file gets an index and a successor, and a snapshot allows old files to be deleted.
func TestFullLogFiles(t *testing.T) {
	slow.Skip(t)
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "node")
		s := openSingleHost(t, dir)
		rnd := newRand(6)
		data := randomBytes(rnd, 1<<20)
		for i := range 140 {
			s.write(data)
			if i == 70 {
				s.snapshot()
			}
		}
		crash := dir + "-crash"
		crashImage(t, dir, crash)
		s.snapshot()
		s.write(data)
		later := dir + "-later"
		crashImage(t, dir, later)
		s.close()
		t.Log(mustCheck(t, crash))
		mustCheck(t, later)
		mustCheck(t, dir)
		logs := 0
		for i, path := range filesOf(t, crash) {
			if filepath.Ext(path) != ".log" {
				continue
			}
			logs++
			for _, a := range sampleAlterations(t, path, uint64(i), 0)[:3] {
				a.apply(t)
				if _, err := Check(crash); err == nil {
					t.Errorf("accepted: %s offset %d mask %#x", path, a.offset, a.mask)
				}
				a.apply(t)
			}
		}
		if logs < 2 {
			t.Errorf("only %d log files", logs)
		}
	})
}

// One of three replicas falls behind, and catches up from a snapshot instead of the log.
func TestReplicaThatGotASnapshot(t *testing.T) {
	slow.Skip(t)
	synctest.Test(t, func(t *testing.T) {
		root := t.TempDir()
		members := map[uint64]string{}
		dirs := map[uint64]string{}
		for id := range uint64(3) {
			dirs[id+1] = filepath.Join(root, fmt.Sprint("late-", id+1))
			members[id+1] = address(dirs[id+1], id+1)
		}
		hosts := map[uint64]*testHost{}
		for id := range dirs {
			hosts[id] = openHost(t, dirs[id], id, members)
		}
		rnd := newRand(7)
		hosts[1].writeMany(rnd, 20)
		hosts[3].count() // it has caught up
		hosts[3].close()
		mustCheck(t, dirs[3])
		hosts[1].writeMany(rnd, 60)
		for id := range uint64(2) {
			hosts[id+1].count()
			hosts[id+1].snapshot()
		}
		hosts[1].writeMany(rnd, 10)
		hosts[3] = openHost(t, dirs[3], 3, members)
		want := hosts[1].count()
		if got := hosts[3].count(); got != want {
			t.Fatalf("the late replica has %d entries, want %d", got, want)
		}
		crash := dirs[3] + "-crash"
		crashImage(t, dirs[3], crash)
		for id := range hosts {
			hosts[id].close()
			mustCheck(t, dirs[id])
		}
		mustCheck(t, crash)
		lastMatch(t, crash, "*.gbsnap") // fails unless the replica received a snapshot
	})
}
