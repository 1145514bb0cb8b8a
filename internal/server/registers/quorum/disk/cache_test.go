package disk

import (
	"bytes"
	"path/filepath"
	"sync/atomic"
	"testing"
)

// A small value is read from its file only once. Get returns the value of the newest tag, in a slice that the caller owns.
func TestValueCache(t *testing.T) {
	m := newMemFS()
	s := mustOpen(t, m, Options{})
	var reads atomic.Int64
	m.read = func(path string, _ []byte) {
		if filepath.Ext(path) == ".reg" {
			reads.Add(1)
		}
	}
	get := func(n uint64, want string, files int64) {
		t.Helper()
		reads.Store(0)
		got, ok, err := s.Get(reg(n), MaxValue)
		if err != nil || !ok || string(got.Value) != want {
			t.Fatalf("%+v, %v, %v; not %q", got, ok, err, want)
		}
		clear(got.Value)
		if reads.Load() != files {
			t.Errorf("%d reads of files, not %d", reads.Load(), files)
		}
	}
	large := string(bytes.Repeat([]byte("x"), maxCachedValue+1))
	for n, value := range []string{"one", large} {
		if err := put(t, s, reg(uint64(n)), tag(1), []byte(value)); err != nil {
			t.Fatal(err)
		}
	}
	get(0, "one", 1)
	get(0, "one", 0)
	get(1, large, 1)
	get(1, large, 1)
	if st := s.Stats(); st.CacheBytes != cacheSlotOverhead+3 {
		t.Errorf("%d bytes remembered", st.CacheBytes)
	}
	if err := put(t, s, reg(0), tag(2), []byte("other")); err != nil {
		t.Fatal(err)
	}
	get(0, "other", 1)
	get(0, "other", 0)
	if st := s.Stats(); st.CacheBytes != cacheSlotOverhead+5 {
		t.Errorf("%d bytes remembered after another value", st.CacheBytes)
	}
	s.cache.put(entry{id: reg(0), tag: tag(3)}, []byte("ahead")) // as if a slow read cached a value that is no longer live
	get(0, "other", 1)
}

// DISK2
func TestDamagedCachedValueIsReadAgain(t *testing.T) {
	s, err := Open(t.TempDir(), testID, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if err := put(t, s, reg(1), tag(1), []byte("1000")); err != nil {
		t.Fatal(err)
	}

	for range 2 { // the first read fills the cache
		if got, _, err := s.Get(reg(1), 10); err != nil || string(got.Value) != "1000" {
			t.Fatalf("read %q, %v", got.Value, err)
		}
		s.cache.slot(reg(1)).Load().value[0] ^= 8
	}
}
