package integration_test

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"runtime/metrics"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// BenchmarkImportMillion imports a million keys into three nodes, and compares the rate with that of single HTTP puts from one and
// from 16 connections. It then exports the table. Run it with -benchtime 1x.
//
// The nodes run in this process, so peak-MiB includes their three copies of the table. check-MiB and export-MiB are the growth of
// the live heap in the phases that store nothing: reading, checking and sorting the file, and the export.
func BenchmarkImportMillion(b *testing.B) {
	const keys = 1_000_000
	for format, row := range map[string]string{
		"csv":   "user%07d,%d,Owner %[2]d\n",
		"jsonl": `{"key":"user%07d","value":{"balance":%d,"owner":"Owner %[2]d"}}` + "\n",
	} {
		b.Run(format, func(b *testing.B) {
			a := testcluster.NewAPI(b, 3, func(s *message.Settings) { s.Memory, s.Election = 1<<30, 100 })
			h := a.Dial(0)
			f := testcluster.Must[*os.File](b)(os.Create(filepath.Join(b.TempDir(), "rows")))
			defer f.Close()
			w := bufio.NewWriter(f)
			if format == "csv" {
				fmt.Fprintln(w, "key,balance,owner")
			}
			for i := range keys {
				fmt.Fprintf(w, row, i*7919%keys, i) // not in key order
			}
			if err := w.Flush(); err != nil {
				b.Fatal(err)
			}
			const definition = ` {"keys":"text","type":{"balance":"int","owner":"text"}}`
			a.Do(b, "PUT /v1/tables/puts"+definition, "PUT /v1/tables/rows"+definition)
			one, many := putRate(b, a, 1), putRate(b, a, 16)

			var checking, peak uint64
			for b.Loop() {
				testcluster.Must[int64](b)(f.Seek(0, io.SeekStart))
				growth, stop := watchHeap()
				x, err := h.ImportTable(b.Context(), "rows", f, client.ImportOptions{Progress: func(text string) {
					if !strings.HasSuffix(text, "written") {
						checking = growth.Load()
					}
				}})
				if stop(); err != nil || x.Keys != keys {
					b.Fatal(x, err)
				}
				peak = growth.Load()
			}
			rate := keys * float64(b.N) / b.Elapsed().Seconds()

			growth, stop := watchHeap()
			begin := time.Now()
			e, err := h.ExportTable(b.Context(), "rows", io.Discard, client.ExportOptions{Format: format})
			if stop(); err != nil || e.Keys != keys {
				b.Fatal(e, err)
			}
			for unit, n := range map[string]float64{
				"keys/s": rate, "puts/s": one, "puts16/s": many, "x-puts": rate / one, "x-puts16": rate / many, "exported/s": keys / time.Since(begin).Seconds(),
				"check-MiB": float64(checking) / (1 << 20), "peak-MiB": float64(peak) / (1 << 20), "export-MiB": float64(growth.Load()) / (1 << 20),
			} {
				b.ReportMetric(n, unit)
			}
		})
	}
}

// putRate returns the puts per second that a number of connections achieve together.
func putRate(b *testing.B, a *testcluster.API, connections int) float64 {
	web := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: connections}}
	defer web.CloseIdleConnections()
	base := "http://" + a.Nodes[0].Status().HTTP + "/v1/tables/puts/"
	var done atomic.Int64
	var wg sync.WaitGroup
	begin := time.Now()
	for range connections {
		wg.Go(func() {
			for time.Since(begin) < 2*time.Second {
				r, _ := http.NewRequest("PUT", fmt.Sprint(base, "user", done.Add(1)), strings.NewReader(`{"balance":1,"owner":"Owner 1"}`))
				response, err := web.Do(r)
				if err != nil || response.StatusCode != http.StatusOK {
					b.Error(response, err)
					return
				}
				_, _ = io.Copy(io.Discard, response.Body)
				_ = response.Body.Close()
			}
		})
	}
	wg.Wait()
	return float64(done.Load()) / time.Since(begin).Seconds()
}

// watchHeap tracks the largest growth of the live heap, until stop is called.
func watchHeap() (growth *atomic.Uint64, stop func()) {
	live := func() uint64 {
		sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
		metrics.Read(sample)
		return sample[0].Value.Uint64()
	}
	runtime.GC()
	base, growth, quit := live(), new(atomic.Uint64), make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		for tick := time.Tick(5 * time.Millisecond); ; {
			select {
			case <-tick:
				growth.Store(max(growth.Load(), max(live(), base)-base))
			case <-quit:
				return
			}
		}
	})
	return growth, func() { close(quit); wg.Wait() }
}
