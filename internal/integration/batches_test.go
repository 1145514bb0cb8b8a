package integration_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/client/tables"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// batchCluster is a cluster of three companies, with a client that is connected over the network.
type batchCluster struct {
	*testcluster.Cluster
	ctx  context.Context
	heap *client.Heap
}

func newBatchCluster(t *testing.T, options ...testcluster.Option) batchCluster {
	c := testcluster.New(t, 3, append([]testcluster.Option{testcluster.Companies(3)}, options...)...)
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	t.Cleanup(cancel)
	return batchCluster{c, ctx, c.Dial(0).Heap}
}

// wantCodes checks the outcome of each element.
func wantCodes(t *testing.T, err error, want ...message.Code) {
	t.Helper()
	for i, code := range want {
		if got := client.ErrorAt(err, i); message.CodeOf(got) != code {
			t.Errorf("element %d: got %v, want %s", i, got, code)
		}
	}
}

func (c batchCluster) malloc(t *testing.T, n int, size uint64) []message.Addr {
	t.Helper()
	return testcluster.Must[[]message.Addr](t)(c.heap.MallocBatch(c.ctx, slices.Repeat([]uint64{size}, n)))
}

func (c batchCluster) allocations(t *testing.T) int {
	t.Helper()
	return len(testcluster.Must[[]message.Allocation](t)(c.heap.Table(c.ctx, 0, math.MaxInt)))
}

func (c batchCluster) text(t *testing.T, a message.Addr, n int) string {
	t.Helper()
	b := make([]byte, n)
	check(t, c.heap.ReadAt(c.ctx, b, a))
	return string(b)
}

func (c batchCluster) table(t *testing.T, name, keys, values string) {
	t.Helper()
	_, err := c.heap.MakeTable(c.ctx, message.Table{Name: name, Key: keys, Types: []json.RawMessage{json.RawMessage(values)}})
	check(t, err)
}

// countRequests counts the distinct logged requests that f sends, however often each is retried.
func (c batchCluster) countRequests(f func()) int {
	var first, last atomic.Uint64
	c.heap.SetTrace(func(e client.Event) {
		if m := e.Message; m != nil && m.Op.Logged() {
			first.CompareAndSwap(0, m.Seq)
			for old := last.Load(); m.Seq > old && !last.CompareAndSwap(old, m.Seq); old = last.Load() {
			}
		}
	})
	defer c.heap.SetTrace(nil)
	f()
	return int(last.Load() - first.Load() + 1)
}

func numberedRanges(addresses []message.Addr) (ranges []client.Range) {
	for i, a := range addresses {
		ranges = append(ranges, client.Range{Address: a, Data: binary.LittleEndian.AppendUint64(nil, uint64(i+1))})
	}
	return ranges
}

func (c batchCluster) wantContents(t *testing.T, want []client.Range) {
	t.Helper()
	got := make([]client.Range, len(want))
	for i, r := range want {
		got[i] = client.Range{Address: r.Address, Data: make([]byte, len(r.Data))}
	}
	check(t, c.heap.ReadBatch(c.ctx, got))
	for i := range want {
		if !bytes.Equal(got[i].Data, want[i].Data) {
			t.Fatalf("range %d at %s has other bytes", i, want[i].Address)
		}
	}
}

func TestMemoryBatches(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		c := newBatchCluster(t)

		step(t, "ten times the size of a request", func(t *testing.T) {
			const n = 10 * message.MaxElements
			if sent := c.countRequests(func() {
				addresses := c.malloc(t, n, 24)
				writes := numberedRanges(addresses)
				check(t, c.heap.WriteBatch(c.ctx, writes))
				c.wantContents(t, writes)
				if got := c.text(t, addresses[n-1], 8); got != string(writes[n-1].Data) {
					t.Errorf("a single read got %q", got)
				}
				check(t, c.heap.FreeBatch(c.ctx, addresses))
			}); sent > 40 {
				t.Errorf("%d elements took %d requests", 3*n, sent)
			}
			if n := c.allocations(t); n != 0 {
				t.Errorf("%d allocations remain", n)
			}
		})

		step(t, "each element has its own result", func(t *testing.T) {
			a, err := c.heap.MallocBatch(c.ctx, []uint64{8, 0, 1 << 40, 3 << 20})
			wantCodes(t, err, message.Done, message.InvalidArgument, message.OutOfMemory, message.Done)
			if !strings.HasPrefix(err.Error(), "2 of 4 elements of the batch failed, and 2 succeeded; element 1 failed first: cannot allocate 0 bytes") {
				t.Error(err)
			}
			large := bytes.Repeat([]byte("large"), 500_000)
			ranges := []client.Range{{Address: a[0], Data: []byte("12345678")}, {Address: a[0] + 4, Data: []byte("too long")}, {Address: 1, Data: []byte("x")},
				{Address: a[0]}, {Address: a[3], Data: large}}
			codes := []message.Code{message.Done, message.OutOfBounds, message.NotAllocated, message.InvalidArgument, message.Done}
			wantCodes(t, c.heap.WriteBatch(c.ctx, ranges), codes...)
			ranges[0].Data, ranges[4].Data = make([]byte, 8), make([]byte, len(large))
			wantCodes(t, c.heap.ReadBatch(c.ctx, ranges), codes...)
			if string(ranges[0].Data) != "12345678" || !bytes.Equal(ranges[4].Data, large) {
				t.Errorf("read %q, or other large data", ranges[0].Data)
			}
			wantCodes(t, c.heap.FreeBatch(c.ctx, []message.Addr{1, a[0], a[0], a[3]}), message.NotAllocated, message.Done, message.AlreadyFree, message.Done)
			check(t, errors.Join(c.heap.WriteBatch(c.ctx, nil), c.heap.ReadBatch(c.ctx, nil), c.heap.FreeBatch(c.ctx, nil)))
		})

		step(t, "overlapping writes keep their order under a lease", func(t *testing.T) {
			a := c.malloc(t, 1, 8)[0]
			_, err := c.Nodes[2].Heap().Lease(c.ctx, a, "w", 30*time.Second)
			check(t, err)
			check(t, c.heap.WriteBatch(c.ctx, []client.Range{{Address: a + 2, Data: []byte("aaaaaa")}, {Address: a, Data: []byte("bbbb")}, {Address: a + 3, Data: []byte("cc")}}))
			got := make([]byte, 8)
			if check(t, c.Nodes[2].Heap().ReadAt(c.ctx, got, a)); string(got) != "bbbccaaa" {
				t.Errorf("the holder reads %q", got)
			}
			check(t, c.heap.Free(c.ctx, a))
		})

		step(t, "named and spanning allocations", func(t *testing.T) {
			named := testcluster.Must[message.Allocation](t)(c.heap.MallocWith(c.ctx, 8, client.MallocOptions{Name: "config"}))
			d := testcluster.Must[*message.Directory](t)(c.heap.Directory(c.ctx))
			wide := testcluster.Must[message.Allocation](t)(c.heap.Malloc(c.ctx, d.Companies[1].Capacity*3/2))
			second := wide.Blocks[1].Address
			writes := numberedRanges([]message.Addr{wide.Address, second - 4, second + 4, second + 4096})
			check(t, c.Dial(1).WriteBatch(c.ctx, writes[:3])) // this client does not know the blocks yet
			if sent := c.countRequests(func() { check(t, c.heap.WriteBatch(c.ctx, writes[2:])) }); sent != 1 {
				t.Errorf("two writes to a known block took %d requests", sent)
			}
			c.wantContents(t, writes)
			check(t, c.heap.FreeBatch(c.ctx, []message.Addr{named.Address, wide.Address}))
			if _, err := c.heap.Named(c.ctx, "config"); err == nil || c.allocations(t) != 0 {
				t.Errorf("the name or an allocation remains: %v", err)
			}
		})

		step(t, "transactions, snapshots and receipts", func(t *testing.T) {
			var a []message.Addr
			change := func(tx *client.Tx) (err error) {
				if a, err = c.heap.MallocBatch(tx, []uint64{8, 8}); err != nil {
					return err
				}
				return c.heap.WriteBatch(tx, numberedRanges(a))
			}
			abort := errors.New("abort")
			if err := c.heap.Atomically(c.ctx, func(tx *client.Tx) error { return errors.Join(change(tx), abort) }); !errors.Is(err, abort) || c.allocations(t) != 0 {
				t.Fatalf("an aborted transaction has left allocations: %v", err)
			}
			check(t, c.heap.Atomically(c.ctx, change))
			snapshot, err := c.heap.Snap(c.ctx, "")
			check(t, err)
			ctx, receipts := client.WithReceipts(c.ctx)
			if check(t, c.heap.FreeBatch(ctx, a)); len(receipts.Leaves()) != 2 {
				t.Errorf("two frees have %d receipts", len(receipts.Leaves()))
			}
			again := c.malloc(t, 2, 8)
			for range 2 { // without the key, the retry would fail
				check(t, c.heap.Idempotent(message.ClientID{3}).FreeBatch(ctx, again))
			}
			past := c
			past.ctx = client.WithPast(c.ctx, testcluster.Must[*client.Past](t)(c.heap.Past(c.ctx, snapshot.ID)))
			past.wantContents(t, numberedRanges(a))
			wantCodes(t, c.heap.WriteBatch(past.ctx, numberedRanges(a)), message.InvalidArgument, message.InvalidArgument)
		})

		step(t, "too many elements for an idempotency key", func(t *testing.T) {
			_, err := c.heap.Idempotent(message.ClientID{4}).MallocBatch(c.ctx, slices.Repeat([]uint64{8}, 10_001))
			if wantCodes(t, err, message.InvalidArgument); c.allocations(t) != 0 {
				t.Error("it has allocated")
			}
		})

		step(t, "a canceled batch", func(t *testing.T) {
			ctx, cancel := context.WithCancel(c.ctx)
			cancel()
			_, err := c.heap.MallocBatch(ctx, []uint64{8, 2 << 20})
			if wantCodes(t, err, message.Canceled, message.Canceled); c.allocations(t) != 0 {
				t.Error("it has allocated")
			}
		})
	})
}

func TestBatchesOnAFullHeap(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		c := newBatchCluster(t, func(s *message.Settings) { s.Memory = 6 << 20 })
		c.table(t, "t", "text", `"text"`)
		_, err := c.heap.TablePut(c.ctx, "t", "old", []byte(`"aaaa"`), client.AnyVersion)
		check(t, err)
		key := message.ClientID{1}
		sizes := slices.Repeat([]uint64{64 << 10}, 200)
		first, err := c.heap.Idempotent(key).MallocBatch(c.ctx, sizes)
		companies, failed := map[message.CompanyID]bool{}, 0
		for i, a := range first {
			if company, ok := a.Company(); ok {
				companies[company] = true
			} else if failed++; message.CodeOf(client.ErrorAt(err, i)) != message.OutOfMemory {
				t.Fatalf("element %d: %v", i, client.ErrorAt(err, i))
			}
		}
		if len(companies) != 3 || failed == 0 || c.allocations(t) != len(sizes)-failed {
			t.Fatalf("%d companies were used, %d elements failed, and there are %d allocations", len(companies), failed, c.allocations(t))
		}
		_, err = c.heap.TablePutBatch(c.ctx, "t", []client.Put{{Key: "new", Value: []byte(strconv.Quote(strings.Repeat("x", 500_000)))}, {Key: "old", Value: []byte(`"bbbb"`)}})
		wantCodes(t, err, message.OutOfMemory, message.Done)

		check(t, c.heap.FreeBatch(c.ctx, first[:10]))
		if again, _ := c.Dial(1).Idempotent(key).MallocBatch(c.ctx, sizes); !slices.Equal(again, first) || c.allocations(t) != len(sizes)-failed-10 {
			t.Errorf("the retry has other results, or has allocated: %d allocations", c.allocations(t))
		}
	})
}

// Each element is applied once, although requests and replies between the nodes are lost, and the heap is fragmented.
func TestBatchesOverLossyLinks(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newBatchCluster(t)
		c.table(t, "t", "int", `"int"`)
		var holes []message.Addr
		for i, a := range c.malloc(t, 3*message.MaxElements, 16) {
			if i%2 == 0 {
				holes = append(holes, a)
			}
		}
		for _, n := range c.Nodes {
			lossy := faults.Link{Drop: 0.1}
			n.SetFaults(faults.View{Links: map[message.NodeID]faults.Link{0: lossy, 1: lossy, 2: lossy}})
		}
		c.heap = c.Nodes[0].Heap()
		check(t, c.heap.FreeBatch(c.ctx, holes)) // a second application would fail
		c.malloc(t, len(holes), 16)
		for round := range 10 {
			puts := make([]client.Put, 100)
			for i := range puts {
				puts[i] = client.Put{Key: strconv.Itoa(100*round + i), Value: []byte("1"), When: new(uint64(client.NoVersion))}
			}
			_, err := c.heap.TablePutBatch(c.ctx, "t", puts)
			check(t, err)
		}
		if n := c.allocations(t); n != 3*message.MaxElements {
			t.Errorf("there are %d allocations", n)
		}
	})
}

func TestBatchesWaitForAllOwners(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newBatchCluster(t, func(s *message.Settings) { s.Acks = "all" })
		writes := numberedRanges(c.malloc(t, 3, 8))
		c.Stop(2)
		c.Wait("an error that names the missing owner", func() bool {
			ctx, cancel := context.WithTimeout(c.ctx, time.Second)
			defer cancel()
			err := c.heap.WriteBatch(ctx, writes)
			if err == nil {
				t.Fatal("the batch was acknowledged without node 2")
			}
			return strings.Contains(err.Error(), "the batch is committed")
		})
	})
}

func TestTableBatches(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		c := newBatchCluster(t)
		const n = 10 * message.MaxElements
		c.table(t, "numbers", "int", `"int"`)
		numbers := client.TableOf[int, int](c.heap, "numbers")
		keys := make([]int, n)
		for i := range keys {
			keys[i] = i
		}
		wantNumbers := func(t *testing.T, table *client.Table[int, int], keys, want []int) {
			t.Helper()
			if got, err := table.GetBatch(c.ctx, keys); err != nil || !slices.Equal(got, want) {
				t.Fatalf("got other values: %v", err)
			}
		}

		step(t, "ten times the size of a request", func(t *testing.T) {
			if sent := c.countRequests(func() { check(t, numbers.PutBatch(c.ctx, keys, keys)) }); sent > 15 {
				t.Errorf("%d puts took %d requests", n, sent)
			}
			wantNumbers(t, numbers, keys, keys)
		})

		step(t, "keys that have moved", func(t *testing.T) {
			c.table(t, "moved", "int", `"int"`)
			reader, writer := client.TableOf[int, int](c.Dial(1).Heap, "moved"), client.TableOf[int, int](c.Dial(2).Heap, "moved")
			check(t, writer.PutBatch(c.ctx, keys[:300], keys[:300]))
			check(t, c.heap.MoveSlots(c.ctx, "moved", []int{0, 3, 6, 9, 12, 15, 18, 21}, 2))
			wantNumbers(t, reader, keys[:300], keys[:300])
			check(t, writer.PutBatch(c.ctx, keys[:300], keys[300:600]))
			wantNumbers(t, client.TableOf[int, int](c.heap, "moved"), keys[:300], keys[300:600])
		})

		step(t, "each element has its own result", func(t *testing.T) {
			c.table(t, "t", "text", `"int"`)
			puts := []client.Put{
				{Key: "a", Value: []byte("1")},
				{Key: "a", Value: []byte("2"), When: new(uint64(client.NoVersion))},
				{Key: "a", Value: []byte("3"), When: new(uint64(client.ExistingVersion))},
				{Key: "b", Value: []byte(`"text"`)},
				{Key: "", Value: []byte("1")},
				{Key: "c", Value: []byte("4"), TTL: time.Hour},
				{Key: "d", Value: []byte("4"), TTL: -time.Hour},
			}
			for range 2 { // the second time is a retry after a lost reply
				put, err := c.Dial(1).Idempotent(message.ClientID{2}).TablePutBatch(c.ctx, "t", puts)
				wantCodes(t, err, message.Done, message.Conflict, message.Done, message.InvalidArgument, message.InvalidArgument, message.Done, message.InvalidArgument)
				got, err := c.heap.TableGetBatch(c.ctx, "t", []string{"a", "b", "c"})
				wantCodes(t, err, message.Done, message.Missing, message.Done)
				if string(got[0].Value) != "3" || got[0].Version != put[2].Version || got[2].Version != put[5].Version || got[0].LeftMS != 0 || got[2].LeftMS < 3_000_000 {
					t.Errorf("put %+v, and got %+v", put, got)
				}
			}
			for _, n := range c.Nodes {
				n.SetFaults(faults.View{Clock: 2 * time.Hour})
				defer n.SetFaults(faults.View{})
			}
			_, err := c.heap.TableGetBatch(c.ctx, "t", []string{"a", "c"})
			wantCodes(t, err, message.Done, message.Missing)
			if _, err = c.heap.TableGetBatch(c.ctx, "absent", []string{"a"}); message.CodeOf(err) != message.Missing || errors.As(err, new(*client.BatchError)) {
				t.Errorf("a missing table gives %v", err)
			}
		})

		step(t, "an outdated schema", func(t *testing.T) {
			c.table(t, "people", "text", `{"name":"text"}`)
			writer, reader := c.Dial(1), c.Dial(2)
			c.table(t, "people", "text", `{"name":"text","age":"int?"}`)
			_, err := writer.TablePutBatch(c.ctx, "people", []client.Put{{Key: "a", Value: []byte(`{"name":"x","age":1}`)}, {Key: "a", Value: []byte(`{"name":"y"}`)}})
			check(t, err)
			if rows, err := reader.TableGetBatch(c.ctx, "people", []string{"a"}); err != nil || string(rows[0].Value) != `{"name":"y"}` {
				t.Errorf("got %s, %v", message.JSON(rows), err)
			}
			check(t, c.heap.DropTable(c.ctx, "people"))
			c.table(t, "people", "text", `{"name":"text"}`)
			_, err = writer.TablePutBatch(c.ctx, "people", []client.Put{{Key: "a", Value: []byte(`{"name":"z"}`)}})
			check(t, err)
			if rows, err := reader.TableGetBatch(c.ctx, "people", []string{"a"}); err != nil || string(rows[0].Value) != `{"name":"z"}` {
				t.Errorf("the new table has %s, %v", message.JSON(rows), err)
			}
		})

		step(t, "a dropped table does not look empty", func(t *testing.T) {
			c.table(t, "dropped", "text", `"int"`)
			writer, reader := c.Dial(1), c.Dial(2)
			for _, h := range []*client.Conn{writer, reader} { // both now have the schema
				_, err := h.TablePutBatch(c.ctx, "dropped", []client.Put{{Key: "a", Value: []byte("1")}})
				check(t, err)
			}
			check(t, c.heap.DropTable(c.ctx, "dropped"))
			_, putErr := writer.TablePutBatch(c.ctx, "dropped", []client.Put{{Key: "a", Value: []byte("2")}})
			_, getErr := reader.TableGetBatch(c.ctx, "dropped", []string{"a"})
			for _, err := range []error{putErr, getErr} {
				if message.CodeOf(err) != message.Missing || errors.As(err, new(*client.BatchError)) {
					t.Errorf("got %v", err)
				}
			}
		})

		step(t, "large values and content keys", func(t *testing.T) {
			c.table(t, "files", "content", `"text"`)
			puts := make([]client.Put, 12)
			for i := range puts {
				puts[i].Value = fmt.Appendf(nil, `"%0600000d"`, i%11)
			}
			rows, err := c.heap.TablePutBatch(c.ctx, "files", puts)
			if check(t, err); rows[0].Key != rows[11].Key || rows[0].Version != rows[11].Version {
				t.Errorf("equal values have the rows %+v and %+v", rows[0], rows[11])
			}
			var hashes []string
			for _, r := range rows {
				hashes = append(hashes, r.Key)
			}
			rows, err = c.heap.TableGetBatch(c.ctx, "files", hashes)
			if check(t, err); !slices.EqualFunc(rows, puts, func(r client.TableRow, p client.Put) bool { return bytes.Equal(r.Value, p.Value) }) {
				t.Error("got other values")
			}
			if _, err := c.heap.TableGetBatchUpTo(c.ctx, "files", hashes, 1<<20); !errors.Is(err, tables.ErrBatchTooLarge) {
				t.Errorf("a limit of 1 MiB gives %v", err)
			}
		})

		step(t, "in a transaction", func(t *testing.T) {
			check(t, c.heap.Atomically(c.ctx, func(tx *client.Tx) error {
				old, err := numbers.GetBatch(tx, []int{1, 2})
				if err == nil {
					err = numbers.PutBatch(tx, []int{2, 1}, old)
				}
				wantNumbers(t, numbers, []int{1, 2}, []int{1, 2})
				return err
			}))
			wantNumbers(t, numbers, []int{1, 2}, []int{2, 1})
		})
	})
}
