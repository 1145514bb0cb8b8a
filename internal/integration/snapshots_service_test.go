package integration_test

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"slices"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/server/snapshots"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
	"dmalloc/node"
)

func snapshotsOf(n *node.Node) *snapshots.Service { return testcluster.Private[*snapshots.Service](n) }

// askStore sends KEPT or STORE to a snapshot service, and decodes the reply.
func askStore[T any](s *snapshots.Service, op message.Op, data []byte) (v T, err error) {
	m, got := message.New(op), make(chan *message.Message, 1)
	m.Data = data
	s.Service().Handlers[op](m, func(a *message.Message) { got <- a })
	a := <-got
	if err := a.Err(); err != nil {
		return v, err
	}
	err = json.Unmarshal(a.Data, &v)
	return v, err
}

// Q1 and Q2: while others write, a snapshot shows the heap at one instant between the request and the reply, and all
// owners store the same one.
func TestSnapshotsAreConsistent(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		var all []fixture.Counters
		busy, stop := context.WithCancel(ctx)
		var wg sync.WaitGroup
		for range 4 {
			c := fixture.NewCounters(ctx, t, h.Heap())
			all = append(all, c)
			wg.Go(func() { c.Run(busy, t, h.Nodes[message.NodeID(len(all)%3)].Heap()) })
		}
		var ids []string
		before := make([]uint64, len(all))
		for i := range 10 {
			low := make([]uint64, len(all))
			for k, c := range all {
				low[k] = word(ctx, t, h, c[0])
			}
			s, err := h.Nodes[message.NodeID(i%3)].Heap().Snap(ctx, "while others write")
			if err != nil {
				t.Fatal(err)
			}
			for k, c := range all {
				if n := c.Check(ctx, t, h.Heap(), s.ID); n < low[k] || n > word(ctx, t, h, c[0]) || n < before[k] {
					t.Errorf("snapshot %d has %d, before it was %d: that was not between the question and the answer", i, n, low[k])
				} else {
					before[k] = n
				}
			}
			ids = append(ids, s.ID)
		}
		stop()
		wg.Wait()
		if list, err := h.Heap().Snapshots(ctx); err != nil || len(list) != len(ids) || list[3].ID != ids[3] || list[3].Allocations != 12 {
			t.Errorf("%+v %v", list, err)
		}
		if err := h.Heap().DropSnapshot(ctx, ids[0]); err != nil {
			t.Error(err)
		}
		h.Wait("the pieces of the removed snapshot to go", func() bool {
			for _, n := range h.Nodes {
				if all, err := askStore[[]message.Copy](snapshotsOf(n), message.KEPT, nil); err != nil || len(all) != len(ids)-1 {
					return false
				}
			}
			return true
		})
		all[0].Check(ctx, t, h.Heap(), ids[1])
	})
}

func word(ctx context.Context, t *testing.T, h *testcluster.Cluster, a message.Addr) uint64 {
	t.Helper()
	var b [8]byte
	if err := h.Heap().ReadAt(ctx, b[:], a); err != nil {
		t.Fatal(err)
	}
	return binary.LittleEndian.Uint64(b[:])
}

// The cluster takes scheduled snapshots and evicts old ones, but keeps manual snapshots.
func TestSchedule(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		heap := h.Heap()
		mine := testcluster.Must[client.CreatedSnapshot](t)(heap.Snap(ctx, "by hand"))
		if err := heap.Schedule(ctx, message.Schedule{EveryMS: 1000, Keep: 2}); err != nil {
			t.Fatal(err)
		}
		first := ""
		h.Wait("the first snapshot of the schedule to go", func() bool {
			list := testcluster.Must[[]message.Snapshot](t)(heap.Snapshots(ctx))
			if len(list) > 1 && first == "" {
				first = list[1].ID
			}
			if list[0].ID != mine.ID || len(list) > 4 {
				t.Fatalf("%+v", list)
			}
			return len(list) == 3 && list[1].ID != first && list[2].Scheduled && list[2].Note == "every 1s"
		})
		if err := heap.Schedule(ctx, message.Schedule{}); err != nil {
			t.Error(err)
		}
	})
}

// A node reconciles its store with the list of snapshots, even if the directory never stops changing.
func TestBusyDirectoryDoesNotStarveSnapshots(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := testcluster.New(t, 3), t.Context()
		heap := h.Dial(0)
		s, err := heap.Snap(ctx, "")
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		for i := range 200 {
			if i == 1 {
				if err := heap.DropSnapshot(ctx, s.ID); err != nil {
					t.Fatal(err)
				}
			}
			if err := heap.Schedule(ctx, message.Schedule{EveryMS: 3_600_000, Keep: 1 + i%2}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(5 * time.Millisecond)
		}
		removed := func(c message.Copy) bool { return c.ID == s.ID }
		for id, n := range h.Nodes {
			if all, err := askStore[[]message.Copy](snapshotsOf(n), message.KEPT, nil); err != nil || slices.ContainsFunc(all, removed) {
				t.Errorf("node %s still has %+v, error %v", id, all, err)
			}
		}
	})
}
