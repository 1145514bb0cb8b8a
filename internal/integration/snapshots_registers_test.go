package integration_test

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/client/snapshots"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

func testContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// values are the contents of registers, by address.
type values map[uint64]string

func (v values) each(t *testing.T, do func(address uint64) error) {
	t.Helper()
	var all []uint64
	for address := range v {
		all = append(all, address)
	}
	for batch := range slices.Chunk(all, 128) {
		if err := wait.Each(batch, do); err != nil {
			t.Fatal(err)
		}
	}
}

func (v values) write(ctx context.Context, t *testing.T, heap *client.Heap) {
	t.Helper()
	v.each(t, func(address uint64) error {
		_, err := heap.WriteRegister(ctx, address, []byte(v[address]))
		return err
	})
}

func (v values) check(ctx context.Context, t *testing.T, heap *client.Heap) {
	t.Helper()
	v.each(t, func(address uint64) error {
		r, err := heap.ReadRegister(ctx, address)
		if err == nil && string(r.Value) != v[address] {
			err = fmt.Errorf("register %d is %.20q, want %.20q", address, r.Value, v[address])
		}
		return err
	})
}

func saveSnapshot(ctx context.Context, t *testing.T, heap *client.Heap, id, since string) *bytes.Buffer {
	t.Helper()
	var file bytes.Buffer
	testcluster.Must[client.SnapFile](t)(heap.SaveSnapshot(ctx, &file, id, since, nil))
	return &file
}

func diff(ctx context.Context, t *testing.T, heap *client.Heap, from, to string) (all []string) {
	t.Helper()
	open := testcluster.Must[*client.Past](t)
	for c, err := range open(heap.Past(ctx, from)).Diff(open(heap.Past(ctx, to))) {
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, c.Kind+" "+c.Key)
	}
	return all
}

// More registers than one page of a listing, and the extreme ones, move to a new cluster, although both heaps are full.
func TestRegistersMoveToANewCluster(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		ctx := testContext(t)
		small := func(s *message.Settings) { s.Memory = 4 << 20 }
		heap := testcluster.New(t, 1, testcluster.Companies(1), small).Heap()
		want := values{0: "", math.MaxUint64: strings.Repeat("x", message.MaxData)}
		for i := range uint64(10_000) {
			want[1+i*i] = fmt.Sprint("value ", i)
		}
		want.write(ctx, t, heap)
		fill := func(heap *client.Heap) {
			for size := uint64(1 << 20); size >= message.PageSize; {
				if _, err := heap.Malloc(ctx, size); message.CodeOf(err) == message.OutOfMemory {
					size /= 2
				} else if err != nil {
					t.Fatal(err)
				}
			}
		}
		fill(heap)
		first := testcluster.Must[client.CreatedSnapshot](t)(heap.Snap(ctx, ""))
		want[2] = "changed"
		values{2: want[2]}.write(ctx, t, heap)
		begin := time.Now()
		second := testcluster.Must[client.CreatedSnapshot](t)(heap.Snap(ctx, ""))
		t.Logf("a snapshot of %d registers took %v", second.Registers, time.Since(begin))
		if second.Registers != uint64(len(want)) || second.Added > first.Added/10 {
			t.Errorf("the second snapshot has %d of %d registers, and added %d bytes to %d", second.Registers, len(want), second.Added, first.Added)
		}

		other := testcluster.New(t, 1, testcluster.Companies(1), small).Heap()
		fill(other)
		testcluster.Must[client.SnapFile](t)(other.LoadSnapshot(ctx, saveSnapshot(ctx, t, heap, first.ID, ""), nil))
		f := testcluster.Must[client.SnapFile](t)(other.LoadSnapshot(ctx, saveSnapshot(ctx, t, heap, second.ID, first.ID), nil))
		if f.ID != second.ID || f.Registers != second.Registers {
			t.Fatalf("loaded %+v, want %+v", f, second)
		}
		begin = time.Now()
		testcluster.Must[client.Restored](t)(other.Restore(ctx, f.ID))
		t.Logf("its restore took %v", time.Since(begin))
		want.check(ctx, t, other)
	})
}

// A restore overwrites the registers of the snapshot, on every replica, and erases the others.
func TestRestoreOverwritesRegisters(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		ctx := testContext(t)
		a := testcluster.NewAPI(t, 3, testcluster.Companies(1), func(s *message.Settings) { s.RegisterReplicas = 3 })
		heap, snap, restore := a.Nodes[0].Heap(), testcluster.Must[client.CreatedSnapshot](t), testcluster.Must[client.Restored](t)
		values{1: "old", 2: "same"}.write(ctx, t, heap)
		old := snap(heap.Snap(ctx, ""))
		without := snap(heap.SnapWithout(ctx, "", snapshots.Registers))
		if old.Registers != 2 || without.Registers != 0 || without.Incomplete {
			t.Fatalf("with registers: %+v; without: %+v", old, without)
		}
		a.Wait("three copies", func() bool { return testcluster.Must[[]client.KeptSnapshot](t)(heap.KeptSnapshots(ctx))[0].Copies == 3 })
		if c, err := heap.CheckSnapshot(ctx, old.ID); err != nil || c.Bytes != uint64(len("old"+"same")) {
			t.Errorf("check: %+v, %v", c, err)
		}
		later := values{1: "new", 2: "same", 3: "later"}
		later.write(ctx, t, heap)
		if got := diff(ctx, t, heap, old.ID, snap(heap.Snap(ctx, "")).ID); !slices.Equal(got, []string{"register_changed 1", "register_added 3"}) {
			t.Errorf("diff: %q", got)
		}
		if r := restore(heap.Restore(ctx, without.ID)); r.Undo.Registers != 0 {
			t.Errorf("undoing it would change %d registers", r.Undo.Registers)
		}
		later.check(ctx, t, heap)

		// Node 2 alone has an unfinished write with a greater tag, and misses the restore.
		put := message.New(message.REGPUT)
		put.SetRegister(message.RegisterID{Address: 1})
		put.SetTag(message.Tag{TS: 1000})
		put.Term, put.Data = testcluster.Must[message.Registers](t)(heap.RegisterMembers(ctx)).Epoch, []byte("unfinished")
		replies := make(chan *message.Message, 1)
		a.Nodes[2].Handle(put, func(m *message.Message) { replies <- m })
		if err := (<-replies).Err(); err != nil {
			t.Fatal(err)
		}
		a.Stop(2)
		request, key := "POST /v1/snapshots/"+old.ID+"/restore", "Idempotency-Key: k"
		w := a.Send(0, request, key)
		undo := fixture.JSONField(t, w.Body.String(), "undo")
		values{1: "old", 2: "same"}.check(ctx, t, heap)
		expectNoValue(t, heap, 3)
		a.Ready(a.Start(2))
		for node := range message.NodeID(3) {
			a.Wait("the restored value on node "+node.String(), func() bool {
				r, _ := heap.RegisterAt(ctx, node, 1)
				return string(r.Value) == "old"
			})
		}

		// The request is repeated after a lost reply, and after another write.
		values{1: "after"}.write(ctx, t, heap)
		if again := a.Send(1, request, key); fixture.Outcome(again) != fixture.Outcome(w) {
			t.Errorf("repeated: %d %s, but first %s", again.Code, again.Body, w.Body)
		}
		values{1: "after"}.check(ctx, t, heap)
		restore(heap.Restore(ctx, undo))
		later.check(ctx, t, heap)
	})
}

// A snapshot never silently lacks registers whose replicas are down.
func TestSnapshotNeedsTheRegisters(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx := testContext(t)
		c := testcluster.New(t, 3, testcluster.Companies(1), func(s *message.Settings) { s.RegisterReplicas = 1 })
		heap := c.Nodes[0].Heap()
		values{1: "x"}.write(ctx, t, heap)
		c.Stop(2)
		if _, err := heap.Snap(ctx, ""); message.CodeOf(err) != message.Unavailable || !strings.Contains(err.Error(), "`snap --without registers`") {
			t.Errorf("with a replica down: %v", err)
		}
		testcluster.Must[client.CreatedSnapshot](t)(heap.SnapWithout(ctx, "", snapshots.Registers))
	})
}

// A restore that was interrupted after its commit point is finished by the retry with the same key.
func TestRetryFinishesTheRegisters(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx := testContext(t)
		c := testcluster.New(t, 1, testcluster.Companies(1))
		heap, old, later := c.Heap(), values{}, values{}
		for i := range uint64(1000) {
			old[i], later[i] = "old", "later"
		}
		old.write(ctx, t, heap)
		id := testcluster.Must[client.CreatedSnapshot](t)(heap.Snap(ctx, "")).ID
		later.write(ctx, t, heap)

		first, interrupt := context.WithCancel(ctx)
		defer interrupt()
		result := make(chan error, 1)
		go func() {
			_, err := heap.Idempotent(message.ClientID{1}).Restore(first, id)
			result <- err
		}()
		c.WaitDirectory("the undo snapshot", func(d *message.Directory) bool { return len(d.Snapshots) == 2 })
		interrupt()
		if err := <-result; err != nil && !strings.Contains(err.Error(), "registers") {
			t.Errorf("the error does not mention the registers: %v", err)
		}
		r := testcluster.Must[client.Restored](t)(heap.Idempotent(message.ClientID{1}).Restore(ctx, id))
		old.check(ctx, t, heap)
		if all := testcluster.Must[[]message.Snapshot](t)(heap.Snapshots(ctx)); len(all) != 2 || all[1].ID != r.Undo.ID {
			t.Errorf("the retry restored the heap again: %+v", all)
		}
	})
}

// Signed registers, and those that wait for all replicas, are saved and restored with one node down.
func TestRegistersOfOtherKinds(t *testing.T) {
	t.Parallel()
	for name, kind := range map[string]testcluster.Option{
		"signed":   func(s *message.Settings) { s.Signed, s.RegisterReplicas = true, 4 },
		"acks all": func(s *message.Settings) { s.Acks, s.RegisterReplicas = "all", 4 },
	} {
		testcluster.Subtest(t, name, func(t *testing.T) {
			ctx := testContext(t)
			c := testcluster.New(t, 4, testcluster.Companies(1), kind)
			heap := c.Nodes[0].Heap()
			values{1: "old"}.write(ctx, t, heap)
			id := testcluster.Must[client.CreatedSnapshot](t)(heap.Snap(ctx, "")).ID
			values{1: "new"}.write(ctx, t, heap)
			c.Stop(3)
			if r := testcluster.Must[client.Restored](t)(heap.Restore(ctx, id)); r.Undo.Registers != 1 {
				t.Errorf("the undo snapshot is %+v", r.Undo)
			}
			c.Start(3)
			values{1: "old"}.check(ctx, t, heap)
		})
	}
}
