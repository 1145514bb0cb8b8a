package integration_test

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"dmalloc/client"
	"dmalloc/client/copy"
	"dmalloc/message"
)

// A new copy gets 10,000 documents of 3 KB over HTTP, and then there is nothing new.
func BenchmarkFirstSync(b *testing.B) {
	hq := newSite(b, nil)
	ctx := context.Background()
	if _, err := hq.Heap().MakeNamespace(ctx, "todo", message.Pager{}); err != nil {
		b.Fatal(err)
	}
	d := &client.Document{}
	for i := range 30 {
		d.Entries = append(d.Entries, client.DocumentEntry{ID: fmt.Sprint("e", i), Sig: "1", Body: json.RawMessage(`{"text":"` + strings.Repeat("x", 70) + `"}`)})
	}
	var all sync.WaitGroup
	for w := range 100 {
		all.Go(func() {
			for i := range 100 {
				if _, err := hq.Heap().PutDocument(ctx, fmt.Sprintf("todo/%d-%d", w, i), d, client.AnyVersion); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
	var c *copy.Copy
	sync := func(b *testing.B) {
		if err := c.Sync(ctx); err != nil {
			b.Fatal(err)
		}
	}
	processor := func(b *testing.B) func() { // that node and copy have taken together
		was := processorTime()
		return func() {
			b.ReportMetric(float64((processorTime()-was).Milliseconds())/float64(b.N), "cpu-ms/op")
		}
	}
	open := func(b *testing.B, path string) {
		if c != nil {
			c.Close()
		}
		var err error
		if c, err = copy.Open(ctx, path, copy.HTTP([]string{"http://" + hq.http}, ""), copy.Options{}); err != nil {
			b.Fatal(err)
		}
		if err := c.Watch("todo/"); err != nil {
			b.Fatal(err)
		}
		sync(b)
		if n := len(c.Names()); n != 10_000 {
			b.Fatalf("%d documents", n)
		}
	}
	path := filepath.Join(b.TempDir(), "kept")
	b.Run("first", func(b *testing.B) {
		defer processor(b)()
		for b.Loop() {
			open(b, filepath.Join(b.TempDir(), "copy"))
		}
	})
	open(b, path)
	b.Run("opened", func(b *testing.B) {
		defer processor(b)()
		for b.Loop() {
			open(b, path)
		}
	})
	b.Run("again", func(b *testing.B) {
		defer processor(b)()
		for b.Loop() {
			sync(b)
		}
	})
	c.Close()
}
