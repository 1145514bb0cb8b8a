package wait

import "sync"

// Mutex is a lock that may be held during a timed wait, even in a test that runs in virtual time (testing/synctest). Virtual time
// does not advance while a goroutine waits for a sync.Mutex, so the holder's wait would never end. It does advance while a goroutine
// waits for a channel, which is what this lock is made of. The zero value is unlocked.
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
