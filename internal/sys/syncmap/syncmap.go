package syncmap

import (
	"sync"
	"sync/atomic"
)

// Map has the methods of sync.Map that dmalloc needs. The zero value is empty.
type Map struct {
	hidden atomic.Value // a *sync.Map, from the first use on
}

// inner is not a method, because a method's signature would make sync.Map reachable from Map.
func inner(m *Map) *sync.Map {
	if m.hidden.Load() == nil {
		m.hidden.CompareAndSwap(nil, new(sync.Map))
	}
	return m.hidden.Load().(*sync.Map)
}

// Load returns the value of a key, if there is one.
func (m *Map) Load(key any) (value any, ok bool) { return inner(m).Load(key) }

// Store sets the value of a key.
func (m *Map) Store(key, value any) { inner(m).Store(key, value) }

// LoadOrStore returns the value of a key, which it first sets if there is none.
func (m *Map) LoadOrStore(key, value any) (actual any, loaded bool) {
	return inner(m).LoadOrStore(key, value)
}

// Range calls f for each entry, until f returns false.
func (m *Map) Range(f func(key, value any) bool) { inner(m).Range(f) }

// Clear removes all entries.
func (m *Map) Clear() { inner(m).Clear() }
