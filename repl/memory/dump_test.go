package memory_test

import (
	"io"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"dmalloc/message"
	"dmalloc/repl"
	_ "dmalloc/repl/features"
	"dmalloc/repl/internal/stub"
)

// BenchmarkDump compares dumps of an allocation with reading it into a file. It reports how many times as long a dump
// takes; the text of one has about five times as many bytes.
func BenchmarkDump(b *testing.B) {
	f := stub.New()
	data := make([]byte, 4*repl.ChunkSize)
	rand.NewChaCha8([32]byte{}).Read(data)
	f.Allocs[message.HeapBase] = data
	run := func(output, command string) time.Duration {
		begin := time.Now()
		if status := repl.Run(b.Context(), repl.Options{Heap: f, Output: output, Commands: []string{command}, Out: io.Discard, Err: io.Discard}); status != repl.ExitOK {
			b.Fatalf("%s ends with %d", command, status)
		}
		return time.Since(begin)
	}
	file := filepath.Join(b.TempDir(), "file")
	for name, what := range map[string][2]string{"file": {"table", "d 0x500000000000 " + file}, "table": {"table", "d 0x500000000000"},
		"csv": {"csv", "d 0x500000000000"}, "json": {"json", "d 0x500000000000"}} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(int64(len(data)))
			var dumps, reads time.Duration
			for b.Loop() {
				dumps += run(what[0], what[1])
				reads += run("table", "r 0x500000000000 "+file)
			}
			b.ReportMetric(dumps.Seconds()/reads.Seconds(), "x-read")
		})
	}
}
