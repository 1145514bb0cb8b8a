package syncmap

import (
	"sync"
	"testing"
)

func TestConcurrentFirstUseLosesNothing(t *testing.T) {
	const writers = 8
	var m Map
	var all sync.WaitGroup
	for i := range writers {
		all.Go(func() { m.Store(i, -i) })
	}
	all.Wait()

	count := 0
	for key, value := range m.Range {
		count++
		if got, loaded := m.LoadOrStore(key, 1); !loaded || got != value || value != -key.(int) {
			t.Errorf("key %v has the value %v, and LoadOrStore returns %v, %v", key, value, got, loaded)
		}
	}
	if count != writers {
		t.Errorf("the map has %d entries, want %d", count, writers)
	}

	m.Clear()
	if _, ok := m.Load(0); ok {
		t.Error("an entry is left after Clear")
	}
}
