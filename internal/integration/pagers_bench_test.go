package integration_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// BenchmarkEdit alternates between edits in a namespace with the default pager and in one whose custom pager accepts everything.
func BenchmarkEdit(b *testing.B) {
	c := testcluster.New(b, 3)
	heap, kinds := c.Dial(0), []string{"cluster", "custom"}
	ctx, stop := context.WithCancel(b.Context())
	for _, kind := range kinds {
		testcluster.Must[message.Table](b)(heap.MakeNamespace(ctx, kind, message.Pager{Kind: kind}))
	}
	started, ready := context.WithCancel(ctx)
	pager := c.Dial(1).NewPager("custom", client.PagerConfig{Write: accept, Log: slog.New(slog.DiscardHandler), Active: func(context.Context, json.RawMessage) { ready() }})
	var serving sync.WaitGroup
	defer serving.Wait()
	defer stop()
	serving.Go(func() {
		defer ready()
		if err := pager.Serve(ctx); err != nil {
			b.Error(err)
		}
	})
	<-started.Done()

	spent := map[string]time.Duration{}
	for i := 0; b.Loop(); i++ {
		for _, kind := range kinds {
			begin := time.Now()
			testcluster.Must[client.Edited](b)(heap.EditDocument(ctx, fmt.Sprint(kind, "/", i/100), fixture.Insertion("", "x"), client.AnyVersion))
			spent[kind] += time.Since(begin)
		}
	}
	for _, kind := range kinds {
		b.ReportMetric(float64(spent[kind].Microseconds())/float64(b.N), kind+"-µs/edit")
	}
	b.ReportMetric(float64(spent["custom"])/float64(spent["cluster"]), "custom/cluster")
}
