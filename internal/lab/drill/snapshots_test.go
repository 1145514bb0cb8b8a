package drill

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// fakeSnapshots is the snapshot service of a fakeCluster.
type fakeSnapshots struct {
	w     *fakeCluster
	bug   string // the injected bug, if any
	list  []message.Snapshot
	kept  map[string]fakeSnapshotReader
	tries int
}

type fakeSnapshotReader map[message.Addr][]byte

func (p fakeSnapshotReader) ReadAt(b []byte, a message.Addr) error {
	x, err := (&fakeCluster{blocks: p}).find(a, len(b))
	copy(b, x)
	return err
}

func (p fakeSnapshotReader) Table(from message.Addr) iter.Seq2[message.Allocation, error] {
	return func(yield func(message.Allocation, error) bool) {
		for _, a := range slices.Sorted(maps.Keys(p)) {
			if a >= from && !yield(message.Allocation{Address: a, Size: uint64(len(p[a])), State: message.Allocated}, nil) {
				return
			}
		}
	}
}

// capture takes a snapshot. The cluster's mutex is held.
func (f *fakeSnapshots) capture(x message.Snapshot) message.Snapshot {
	x.ID = fmt.Sprintf("%08d%056d", len(f.kept), 0)
	past := fakeSnapshotReader{}
	for a, b := range f.w.blocks {
		past[a] = bytes.Clone(b)
	}
	f.kept[x.ID], f.list = past, append(f.list, x)
	return x
}

func (f *fakeSnapshots) Snap(_ context.Context, note string) (client.CreatedSnapshot, error) {
	f.w.mu.Lock()
	defer f.w.mu.Unlock()
	if f.tries++; f.tries == 2 {
		return client.CreatedSnapshot{}, message.Errorf(message.Unavailable, "company 1 has no majority")
	}
	x := f.capture(message.Snapshot{Note: note})
	switch f.bug {
	case "too early": // one company's state is much older than the rest
		for _, b := range f.kept[x.ID] {
			if n := binary.LittleEndian.Uint64(b); len(b) == spreadBlockSize && n > 0 {
				binary.LittleEndian.PutUint64(b, 0)
			}
		}
	case "forgotten":
		f.list = f.list[:len(f.list)-1]
	}
	return client.CreatedSnapshot{Snapshot: x}, nil
}

func (f *fakeSnapshots) KeptSnapshots(context.Context) (all []client.KeptSnapshot, err error) {
	for _, x := range f.list {
		all = append(all, client.KeptSnapshot{Snapshot: x})
	}
	return all, nil
}

func (f *fakeSnapshots) Past(_ context.Context, id string) (SnapshotReader, error) {
	if f.bug == "gone" {
		return nil, message.Errorf(message.Missing, "no node has it")
	}
	return f.kept[id], nil
}

func (f *fakeSnapshots) Restore(_ context.Context, id string) (r client.Restored, err error) {
	f.w.mu.Lock()
	defer f.w.mu.Unlock()
	if f.bug == "undo is late" {
		defer func() { r.Undo = f.capture(message.Snapshot{Undoes: id}) }()
	} else {
		r.Undo = f.capture(message.Snapshot{Undoes: id})
	}
	f.w.blocks = map[message.Addr][]byte{}
	for a, b := range f.kept[id] {
		f.w.blocks[a] = bytes.Clone(b)
		if f.bug == "half" && len(f.w.blocks) > 2 {
			clear(f.w.blocks[a])
		}
	}
	return r, nil
}

func (f *fakeSnapshots) DropSnapshot(_ context.Context, id string) error {
	f.list = slices.DeleteFunc(f.list, func(x message.Snapshot) bool { return x.ID == id })
	return nil
}

// A drill takes snapshots, restores one, and removes its own snapshots and allocations but no others.
func TestSnapshotWorkloadFindsBrokenSnapshots(t *testing.T) {
	slow.Skip(t)
	for _, c := range []struct{ wrong, check string }{{"", ""}, {"too early", history.Torn}, {"forgotten", history.Lost}, {"gone", history.Lost}, {"half", history.Restoring}, {"undo is late", history.Restoring}} {
		w := newFakeCluster(5, correct)
		w.blocks[w.firstFit(100)] = []byte(strings.Repeat("x", 100))
		f := &fakeSnapshots{w: w, bug: c.wrong, kept: map[string]fakeSnapshotReader{}}
		f.capture(message.Snapshot{Note: "of somebody else"})
		synctest.Test(t, func(t *testing.T) {
			cluster := w.cluster()
			cluster.Snapshots = f
			res, err := Run(t.Context(), cluster, testConfig(), nil)
			if err != nil {
				t.Fatal(err)
			}
			t.Logf("%q: %s %v", c.wrong, res.Snapshots, res.Findings)
			if c.wrong != "" {
				if res.OK() || res.Findings[0].Check != c.check || !strings.Contains(res.Findings[0].Text, "napshot 0000") {
					t.Errorf("%q: %s", c.wrong, res.Story())
				}
				return
			}
			if !res.OK() || res.Snapshots.Taken < 2 || res.Snapshots.Refused != 1 || !strings.Contains(res.Story(), "snapshots, all consistent; one was restored") {
				t.Error(res.Story())
			}
			if len(f.list) != 1 || len(w.blocks) != 1 {
				t.Errorf("%d snapshots and %d allocations are left", len(f.list), len(w.blocks))
			}
		})
	}
}

// Counters that are incremented in order reveal a snapshot that matches no single instant.
func TestCheckSnapshotCounters(t *testing.T) {
	for _, c := range []struct {
		words [3]uint64
		ok    bool
	}{{[3]uint64{7, 7, 7}, true}, {[3]uint64{8, 7, 7}, true}, {[3]uint64{8, 8, 7}, true},
		{[3]uint64{7, 8, 7}, false}, {[3]uint64{7, 7, 8}, false}, {[3]uint64{8, 7, 8}, false}, {[3]uint64{8, 8, 6}, false}, {[3]uint64{9, 7, 7}, false},
		{[3]uint64{6, 6, 6}, false}, {[3]uint64{9, 9, 9}, false}} {
		past := fakeSnapshotReader{}
		s := &snapshotWorkload{store: &fakeSnapshots{kept: map[string]fakeSnapshotReader{"7": past}}, taken: []ackedSnapshot{{id: "7", low: 7, high: 8}}}
		for i, n := range c.words {
			a := message.CompanyID(i + 1).Base()
			s.words, past[a] = append(s.words, a), binary.LittleEndian.AppendUint64(nil, n)
		}
		if ok := s.checkSnapshot(t.Context(), "7"); ok != c.ok || len(s.found) == 0 != ok {
			t.Errorf("%v: %v %v", c.words, ok, s.found)
		}
	}
}

// A snapshot may be missing only if a majority of disks was lost after it was taken.
func TestSnapshotMayBeLostWithMajorityOfDisks(t *testing.T) {
	at := time.UnixMilli(1000)
	s := &snapshotWorkload{cfg: Config{Replicas: 3}, diskLosses: []time.Time{at, at.Add(time.Second), at.Add(2 * time.Second)}}
	for ms, want := range map[int64]bool{500: true, 1500: true, 2500: false, 3500: false} {
		if got := s.mayBeGone(ms); got != want {
			t.Errorf("taken at %d ms: %v", ms, got)
		}
	}
}
