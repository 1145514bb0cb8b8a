package integration_test

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// These tests open data directories with states that only an old release could produce. testdata/stored/make.sh describes them.

func openStored(t *testing.T, name string) *testcluster.API {
	t.Helper()
	return testcluster.Open(t, filepath.Join("testdata", "stored", name+".tar.gz"))
}

// namesOfFormat5 is a cluster that was created in format 5, with a snapshot from that time.
type namesOfFormat5 struct {
	*nameTest
	old, freed message.Addr // the allocations with those names
	snapshot   string
}

func openNamesOfFormat5(t *testing.T) namesOfFormat5 {
	api := openStored(t, "names-5")
	return namesOfFormat5{
		nameTest: &nameTest{api, t, t.Context(), api.Heap()},
		old:      message.CompanyID(1).Base() + message.PageSize,
		freed:    message.CompanyID(2).Base() + message.PageSize,
		snapshot: ok(api.Heap().Decided(t.Context()))(t).Snapshots[0].ID,
	}
}

// Names from format 5 survive the raise and a restore, and end with their allocations afterwards.
func TestNamesOfFormat5AreAdopted(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := openNamesOfFormat5(t)
		check(t, c.heap.Free(c.ctx, c.freed))
		c.resolves("freed", 0)
		c.resolves("old", c.old)
		c.purged("dangling")
		_, err := c.heap.Idempotent(message.ClientID{3}).MallocNamed(c.ctx, 64, "old")
		c.expect(message.Taken, err)

		young := c.malloc(4, "young")
		backup := saveSnapshot(c.ctx, t, c.heap, ok(c.heap.Snap(c.ctx, ""))(t).ID, "")
		ok(c.heap.Restore(c.ctx, c.snapshot))(t)
		c.resolves("young", 0)
		c.resolves("freed", c.freed)
		check(t, c.heap.Atomically(c.ctx, func(tx *client.Tx) error { return tx.Free(c.old) }))
		c.resolves("old", 0)

		other := newNameTest(t)
		loaded := ok(other.heap.LoadSnapshot(c.ctx, backup, nil))(t)
		ok(other.heap.Restore(c.ctx, loaded.ID))(t)
		other.resolves("old", c.old)
		other.resolves("young", young)
		check(t, other.heap.Free(c.ctx, young))
		other.resolves("young", 0)
	})
}

// A batch that frees an allocation ends its name, also right after a restore, before the leader has adopted the names.
func TestBatchOfFreesEndsNamesFromFormat5(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := openNamesOfFormat5(t)
		for range 2 {
			check(t, c.heap.FreeBatch(c.ctx, []message.Addr{c.old}))
			c.resolves("old", 0)
			ok(c.heap.Restore(c.ctx, c.snapshot))(t)
		}
	})
}

// A snapshot of format 5 has no registers, so its restore must leave them as they are.
func TestSnapshotOfFormat5KeepsTheRegisters(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := openNamesOfFormat5(t)
		ok(c.heap.Restore(c.ctx, c.snapshot))(t)
		values{1: "new"}.check(c.ctx, t, c.heap)

		other := testcluster.New(t, 1, testcluster.Companies(2)).Heap()
		values{1: "other"}.write(c.ctx, t, other)
		ok(other.LoadSnapshot(c.ctx, saveSnapshot(c.ctx, t, c.heap, c.snapshot, ""), nil))(t)
		ok(other.Restore(c.ctx, c.snapshot))(t)
		values{1: "other"}.check(c.ctx, t, other)
	})
}

// Keys cost nothing in format 5, so a company that was full then is over its capacity now. It must keep its data, and recover.
func TestCompanyOverItsCapacityAfterTheRaise(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, h := t.Context(), openStored(t, "full-5").Heap()
		if n := ok(h.TableCount(ctx, "t", ""))(t); n != 400 {
			t.Errorf("the table has %d keys, want 400", n)
		}
		if _, err := h.Malloc(ctx, 16); message.CodeOf(err) != message.OutOfMemory {
			t.Errorf("Malloc = %v, want out_of_memory", err)
		}
		ok(h.AcquireLock(ctx, "leader", client.LockOptions{}))(t)

		check(t, h.Free(ctx, ok(h.Named(ctx, "spare"))(t)))
		ok(h.Malloc(ctx, 16))(t)
		check(t, tableStore(h, "t").put(ctx, "new"))
	})
}

// Format 7 could not skip generations, so a backup has left this cluster with versions from one that it has yet to reach.
func TestTokensGrowWhenVersionsAreAheadOfTheGeneration(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, h, tokens := t.Context(), openStored(t, "ahead-7").Dial(0), new(tokenOrder)
		d := ok(h.Decided(ctx))(t)
		tokens.take(ctx, t, h)
		if used, next := message.GenerationOf(tokens.last), d.NextGeneration(1); used < next {
			t.Fatalf("the tokens are from generation %d, want at least the next one, %d", used, next)
		}

		undo := d.Snapshots[len(d.Snapshots)-1]
		ok(h.Restore(ctx, undo.ID))(t) // this snapshot has no versions, so only the nodes know the generation to skip
		tokens.take(ctx, t, h)
	})
}

// A lookup by name that format 8 has stored has only an address.
func TestKeyedRetryByNameAcrossTheRaise(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := openStored(t, "keyed-8")
		if w := c.Send(0, `POST /v1/memory/x/add {"delta":1}`, "Idempotency-Key: add"); w.Code != http.StatusOK {
			t.Errorf("the retry returned %s, want success", fixture.Outcome(w))
		}
		x := ok(c.Heap().Named(t.Context(), "x"))(t)
		if sum := ok(c.Heap().FetchAdd(t.Context(), x, 0))(t); sum != 1 {
			t.Errorf("the request and its retry have added %d, want 1", sum)
		}
	})
}

// Format 8 issued no basis, so a retry must find the table through the stored lookup, although a new one has its name.
func TestKeyedRetryOfAPutAcrossTheRaise(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := openStored(t, "keyed-8")
		ctx, h := t.Context(), c.Dial(0)
		check(t, h.DropTable(ctx, "t"))
		makeTable(ctx, t, h, "t")

		for i := range 8 { // a key may land in its old company again, which would recognize the retry
			headers := []string{fmt.Sprint("Idempotency-Key: put", i), "Idempotency-Age: 60", basisHeader + ": none"}
			w := c.Send(0, fmt.Sprintf("PUT /v1/tables/t/%d 1", i), headers...)
			if w.Code != http.StatusOK {
				t.Errorf("the retry of put %d returned %s, want its first success", i, fixture.Outcome(w))
			}
		}
		if keys := ok(tableStore(h.Heap, "t").list(ctx))(t); len(keys) > 0 {
			t.Errorf("the retries have put %v into the new table, want nothing", keys)
		}
	})
}

// Keys that format 7 has removed give their space back after the raise and after a restore, and the remaining keys do not change.
func TestGapsOfFormat7AreCompacted(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, h := t.Context(), openStored(t, "gaps-7").Dial(0)
		expectCompact := func(when string) {
			t.Helper()
			time.Sleep(3 * time.Second)
			if x := ok(h.Companies(ctx))(t)[1]; x.Used >= x.Stored*3/2 {
				t.Fatalf("%s, the company uses %d bytes to store %d", when, x.Used, x.Stored)
			}
		}
		list := func(ctx context.Context) string {
			rows, _, err := h.TableList(ctx, "sessions", "", 100)
			if err != nil || len(rows) != 60 {
				t.Fatalf("TableList = %d rows, %v, want 60 rows", len(rows), err)
			}
			return string(message.JSON(rows))
		}

		expectCompact("after the raise")
		snapshot := ok(h.Decided(ctx))(t).Snapshots[0].ID
		if list(ctx) != list(client.WithPast(ctx, ok(h.Past(ctx, snapshot))(t))) {
			t.Error("compaction has changed values or versions")
		}
		ok(h.Restore(ctx, snapshot))(t)
		expectCompact("after the restore")
	})
}
