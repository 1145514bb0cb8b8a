package tables

import (
	"runtime"
	"sync"
	"testing"

	"dmalloc/internal/core/tables"
)

// fill puts an object into a shard as a load does.
func fill(s *cacheShard[[4]int], key tables.Digest, size, most int64) *cachedObject[[4]int] {
	e, mine := s.startLoad(key)
	if !mine {
		panic("somebody has it")
	}
	b := &cachedObject[[4]int]{size: size}
	s.finishLoad(key, e, b, most)
	return b
}

// The cache stays within its limit, and keeps an object that is in constant use (A1).
func TestRefCacheIsBounded(t *testing.T) {
	var s cacheShard[[4]int]
	first := tables.Digest{255}
	fill(&s, first, 10, 100)
	for i := range 200 {
		if s.get(first) == nil {
			t.Fatalf("what is used all the time is gone after %d others", i)
		}
		fill(&s, tables.Digest{1, byte(i)}, 10, 100)
		if s.bytes > 100 || len(s.ring) > 10 {
			t.Fatalf("%d bytes in %d objects are kept", s.bytes, len(s.ring))
		}
	}
	fill(&s, tables.Digest{2}, 101, 100)
	if s.bytes > 100 {
		t.Errorf("a large object is kept: %d bytes", s.bytes)
	}
}

// The cleanup of a collected object does not remove the entry that has replaced it (A1).
func TestRefSuccessor(t *testing.T) {
	var s cacheShard[[4]int]
	key := tables.Digest{7}
	old, _ := s.startLoad(key)
	s.finishLoad(key, old, nil, 0) // the load failed
	b := fill(&s, key, 1, 0)
	s.removeCollected(key, old) // the cleanup runs late
	if s.get(key) != b {
		t.Error("the object is there, and is not found")
	}
	runtime.KeepAlive(b)
}

func BenchmarkRefGet(b *testing.B) {
	c := &Content[[4]int]{shardLimit: 1 << 20}
	key := tables.Digest{7}
	fill(&c.shards[7], key, 10, c.shardLimit)
	r := Ref[[4]int]{key, c}
	ctx := b.Context()
	b.Run("ref", func(b *testing.B) {
		b.ReportAllocs()
		b.RunParallel(func(p *testing.PB) {
			for p.Next() {
				if v, err := r.Get(ctx); v == nil {
					b.Fatal(err)
				}
			}
		})
	})
	b.Run("map", func(b *testing.B) {
		var mu sync.Mutex
		all := map[tables.Digest]*[4]int{key: {}}
		b.RunParallel(func(p *testing.PB) {
			for p.Next() {
				mu.Lock()
				v := all[key]
				mu.Unlock()
				if v == nil {
					b.Fatal("gone")
				}
			}
		})
	})
}
