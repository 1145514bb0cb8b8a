package chunkstore

import (
	"math/rand/v2"
	"testing"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

// BenchmarkFirstSnapshot writes a snapshot of 256 MiB of incompressible data to an empty store.
func BenchmarkFirstSnapshot(b *testing.B) {
	const pages = 256 << 20 / message.PageSize
	all := make([]byte, pages*message.PageSize)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(all)
	b.SetBytes(int64(len(all)))
	for b.Loop() {
		b.StopTimer()
		s, err := Open(Config{Dir: b.TempDir()})
		if err != nil {
			b.Fatal(err)
		}
		b.StartTimer()
		d := s.Draft()
		m := image.NewMemory(d)
		for i := range uint64(pages) {
			if err := m.Page(i, all[i*message.PageSize:(i+1)*message.PageSize]); err != nil {
				b.Fatal(err)
			}
		}
		root, _, err := m.End()
		if err == nil {
			err = d.Commit("first", nil, root)
		}
		if err != nil {
			b.Fatal(err)
		}
		b.StopTimer()
		if err := s.Close(); err != nil {
			b.Fatal(err)
		}
		b.StartTimer()
	}
}
