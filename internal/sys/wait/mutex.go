package wait

import "sync"

// Mutex is a lock that may be held during a timed wait. A goroutine that waits for a sync.Mutex stops the virtual time of a test.
// The zero value is unlocked.
type Mutex struct {
	once sync.Once
	held chan struct{}
}

// Lock waits until m is free, and takes it.
func (m *Mutex) Lock() {
	m.once.Do(func() { m.held = make(chan struct{}, 1) })
	m.held <- struct{}{}
}

// Unlock frees m, which must be locked.
func (m *Mutex) Unlock() { <-m.held }
