package integration_test

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/client/copy"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// BenchmarkCopyReopen opens an offline copy of 10,000 unchanged documents of 3 KB, and syncs it. All nodes and the client are in this
// process; cpu-ms/op is what they take together until Sync returns.
func BenchmarkCopyReopen(b *testing.B) {
	h := testcluster.New(b, 3, func(s *message.Settings) { s.Memory = 1 << 30 })
	ctx, heap, path := b.Context(), h.Heap(), filepath.Join(b.TempDir(), "copy")
	if _, err := heap.MakeNamespace(ctx, "n", message.Pager{}); err != nil {
		b.Fatal(err)
	}
	d := &client.Document{}
	for i := range 10 {
		d.Entries = append(d.Entries, client.DocumentEntry{ID: fmt.Sprint(i), Body: json.RawMessage(`{"text":"` + strings.Repeat("x", 260) + `"}`)})
	}
	const writers = 50
	var all sync.WaitGroup
	for w := range writers {
		all.Go(func() {
			for i := w; i < copy.MaxDocuments; i += writers {
				if _, err := heap.PutDocument(ctx, fmt.Sprint("n/", i), d, client.AnyVersion); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
	reopen := func() *copy.Copy {
		c, err := copy.Open(ctx, path, heap, copy.Options{})
		if err == nil {
			err = c.Watch("n/")
		}
		if err == nil {
			err = c.Sync(ctx)
		}
		if err != nil {
			b.Fatal(err)
		}
		return c
	}
	reopen().Close()
	var used time.Duration
	for b.Loop() {
		was := processorTime()
		c := reopen()
		used += processorTime() - was
		b.StopTimer()
		c.Close()
		b.StartTimer()
	}
	b.ReportMetric(used.Seconds()*1000/float64(b.N), "cpu-ms/op")
}
