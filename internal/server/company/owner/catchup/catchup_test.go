package catchup

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/lni/dragonboat/v4/raftpb"
)

func TestMeterReportsOnlyLongWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reports []string
		m := &Meter{Report: func(text string) { reports = append(reports, text) }}
		for range 5 {
			m.Advance(Saving, 1, 100)
			time.Sleep(10 * time.Second)
		}
		if _, busy := m.State(); busy || len(reports) > 0 {
			t.Fatalf("after short pieces of work, busy is %v and the reports are %q", busy, reports)
		}
		release := m.KeepBusy()
		for i := range uint64(5) {
			m.Advance(Loading, 2, i<<30)
			time.Sleep(reportInterval / 2)
		}
		want := []string{"loading a snapshot of company 2 (2 GiB)", "loading a snapshot of company 2 (4 GiB)"}
		time.Sleep(time.Minute)
		if text, busy := m.State(); !slices.Equal(reports, want) || !busy || text != want[1] {
			t.Errorf("reports %q, state %q, busy %v", reports, text, busy)
		}
		release()
		time.Sleep(time.Minute)
		if text, busy := m.State(); busy || text != "" {
			t.Errorf("after the work, the state is %q and busy is %v", text, busy)
		}
	})
}

var megabyte = make([]byte, 1<<20)

// offer sends a replica entries of 1 MiB until it refuses one, and returns the last index in its log.
func offer(b *Backlog, last, commit, applied uint64) uint64 {
	for range 1000 {
		m := pb.Message{Commit: min(commit, last+1000), Entries: []pb.Entry{{Index: last + 1, Cmd: megabyte}}}
		if b.Admit(&m, applied); len(m.Entries) == 0 {
			break
		}
		b.Saved(&pb.Update{EntriesToSave: m.Entries})
		last++
	}
	return last
}

func TestBacklogIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const window = windowBytes >> 20
		if last := offer(new(Backlog), 0, 0, 0); last != 1000 {
			t.Errorf("a follower that keeps up took only %d entries", last)
		}
		b, last := new(Backlog), uint64(0)
		for applied := range uint64(200) {
			if last = offer(b, last, 5000, applied); last <= applied || last > applied+2*window+1 {
				t.Fatalf("a follower that has applied %d entries has %d", applied, last)
			}
		}
		b.Loading.Store(true)
		time.Sleep(time.Minute)
		if now := offer(b, last, 5000, 199); now != last {
			t.Errorf("it took %d more entries while it loaded a snapshot", now-last)
		}
		b.Loading.Store(false)
		time.Sleep(stallTime)
		if now := offer(b, last, 5000, 199); now == last {
			t.Error("a follower that cannot apply anything takes no more entries")
		}

		restarted := new(Backlog)
		restarted.Start(3000)
		m := pb.Message{Commit: 3000, Entries: []pb.Entry{{Index: 3001, Cmd: make([]byte, windowBytes)}}}
		restarted.Admit(&m, 10)
		if last := offer(restarted, 3001, 3001, 20); len(m.Entries) == 0 || last != 3001 || restarted.Left(20) != 2980 {
			t.Errorf("during a replay, the log grew to %d, and %d entries are left", last, restarted.Left(20))
		}
	})
}
