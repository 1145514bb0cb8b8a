package integration_test

import (
	"encoding/json"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// BenchmarkDocuments edits one entry with 256 edits in flight, beside writes of 16 bytes and values that are put into a table. All nodes
// and the client are in this process; cpu-µs/op is what they take together.
func BenchmarkDocuments(b *testing.B) {
	h := testcluster.New(b, 3, func(s *message.Settings) { s.Memory = 1 << 30 })
	ctx, heap := b.Context(), h.Heap()
	const blocks = 512
	check := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	run := func(name string, do func(n uint64) error) {
		b.Run(name, func(b *testing.B) {
			var next atomic.Int64
			var all sync.WaitGroup
			was := processorTime()
			for range 256 {
				all.Go(func() {
					for n := next.Add(1); n <= int64(b.N); n = next.Add(1) {
						if err := do(uint64(n)); err != nil {
							b.Error(err)
							return
						}
					}
				})
			}
			all.Wait()
			b.ReportMetric(float64((processorTime()-was).Microseconds())/float64(b.N), "cpu-µs/op")
		})
	}
	var at [blocks]message.Addr
	for i := range at {
		a, err := heap.Malloc(ctx, 16)
		check(err)
		at[i] = a.Address
	}
	run("write", func(n uint64) error {
		_, err := heap.WriteAt(ctx, []byte("sixteen bytes..."), at[n%blocks])
		return err
	})
	_, err := heap.MakeTable(ctx, message.Table{Name: "t", Key: "text", Types: []json.RawMessage{json.RawMessage(`"text"`)}})
	check(err)
	run("put", func(n uint64) error {
		_, err := heap.TablePut(ctx, "t", fmt.Sprint(n%blocks), []byte(`"sixteen bytes..."`), client.AnyVersion)
		return err
	})
	_, err = heap.MakeNamespace(ctx, "d", message.Pager{})
	check(err)
	for _, entries := range []int{10, 1000} {
		text := json.RawMessage(`{"text":"sixteen bytes..."}`)
		d := &client.Document{}
		for i := range entries {
			d.Entries = append(d.Entries, client.DocumentEntry{ID: fmt.Sprint("e", i), Body: text})
		}
		for i := range blocks {
			_, err := heap.PutDocument(ctx, fmt.Sprintf("d/%d.%d", entries, i), d, client.AnyVersion)
			check(err)
		}
		run(fmt.Sprint("edit", entries), func(n uint64) error {
			_, err := heap.EditDocument(ctx, fmt.Sprintf("d/%d.%d", entries, n%blocks), &client.DocumentEdit{Changes: []client.DocumentChange{
				{Kind: client.DocumentModify, Entry: client.DocumentEntry{ID: fmt.Sprint("e", n%uint64(entries)), Body: text}}}}, client.AnyVersion)
			return err
		})
	}
}

func processorTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
