package pagestore

import (
	"bytes"
	"testing"

	"dmalloc/internal/testing/allocs"
)

// hot returns reads and writes of existing pages.
func hot(tb testing.TB) []allocs.Operation {
	var s Store
	write := func(off uint64, p []byte) {
		if err := s.WriteAt(off, p); err != nil {
			tb.Fatal(err)
		}
	}
	whole, small := bytes.Repeat([]byte{1}, size), []byte("sixteen bytes...")
	for i := range uint64(1024) {
		write(i*size, whole)
	}
	i := uint64(0)
	next := func() uint64 { i = (i + 7) % 1024; return i * size }
	return []allocs.Operation{
		{Name: "write 16 bytes", MaxAllocs: 0, Do: func() { write(next()+64, small) }},
		{Name: "write a page", MaxAllocs: 0, Do: func() { write(next(), whole) }},
		{Name: "read 16 bytes", MaxAllocs: 0, Do: func() { s.ReadAt(next()+64, small) }},
		{Name: "write 16 bytes after a snapshot", MaxAllocs: 4, Do: func() { // top, a chunk, a group and a page
			s.Snapshot()
			write(next()+64, []byte("sixteen bytes..."))
		}},
	}
}

// The hot paths stay within their allocation limits.
func TestAllocations(t *testing.T) { allocs.Test(t, hot(t)...) }

func BenchmarkHot(b *testing.B) { allocs.Bench(b, hot(b)...) }

// BenchmarkLarge copies ranges of 1 MiB, in a store that does not fit in the processor's caches.
func BenchmarkLarge(b *testing.B) {
	const total, step = 256 << 20, 1 << 20
	var s Store
	p := bytes.Repeat([]byte{1}, step)
	for off := uint64(0); off < total; off += step {
		_ = s.WriteAt(off, p)
	}

	var off uint64
	b.Run("read", func(b *testing.B) {
		for ; b.Loop(); off += step {
			s.ReadAt(off%total, p)
		}
	})
	b.Run("write", func(b *testing.B) {
		for ; b.Loop(); off += step {
			_ = s.WriteAt(off%total, p)
		}
	})
}
