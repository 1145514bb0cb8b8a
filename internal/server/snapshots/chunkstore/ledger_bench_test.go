package chunkstore

import (
	"testing"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/snapshots/translog"
)

// BenchmarkLedger stores leaves in batches of 32.
func BenchmarkLedger(b *testing.B) {
	l, err := OpenLedger(LedgerConfig{Dir: b.TempDir()})
	if err != nil {
		b.Fatal(err)
	}
	var edge translog.Edge
	text := make([]byte, 350)
	leaves := make([]company.ReceiptLeaf, 32)
	for b.Loop() {
		for i := range leaves {
			n := edge.Size()
			leaves[i] = company.ReceiptLeaf{Number: n, Text: text, Hashes: edge.Append(translog.HashOf(text))}
		}
		if err := l.Put(1, leaves); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(len(leaves)), "ns/leaf")
	if err := l.Close(); err != nil {
		b.Fatal(err)
	}
}
