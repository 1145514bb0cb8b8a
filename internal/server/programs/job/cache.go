package job

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"sync"

	"dmalloc/message"

	"github.com/tetratelabs/wazero"
)

const (
	maxCached      = 16        // compiled modules
	maxCachedBytes = 256 << 20 // estimated memory of all compiled modules
	costFactor     = 16        // estimated bytes of memory per byte of a module; measured with Go programs
)

// cache is an LRU cache of compiled modules, keyed by their SHA-256. It never evicts a module that is in use.
type cache struct {
	config       wazero.RuntimeConfig
	limit        uint64        // a job's memory limit, in bytes
	maxCompiling int           // limit on queued and running compilations
	compiler     chan struct{} // semaphore for one compilation at a time, because each uses a whole core

	mu        sync.Mutex
	entries   map[string]*entry
	clock     uint64 // incremented on each lookup
	compiling int
	closed    bool
	done      sync.WaitGroup // the compiling goroutines
}

// entry is a cached module. Either c or err is set before ready is closed.
type entry struct {
	ready    chan struct{}
	c        *compiled
	err      error
	refs     int    // jobs that use the module or wait for it
	lastUsed uint64 // cache.clock at the last lookup
}

func newCache(config wazero.RuntimeConfig, limit uint64, maxCompiling int) *cache {
	return &cache{
		config:       config,
		limit:        limit,
		maxCompiling: maxCompiling,
		compiler:     make(chan struct{}, 1),
		entries:      make(map[string]*entry),
	}
}

// get returns the compiled module, which stays valid until release is called. It waits for the compilation if necessary. The
// compilation continues if ctx ends, because it cannot be canceled and the next request will need it.
func (c *cache) get(ctx context.Context, hash string, module []byte) (m *compiled, release func(), err error) {
	e, err := c.entry(hash, module)
	if err != nil {
		return nil, nil, err
	}

	release = func() { c.release(e) }
	select {
	case <-e.ready:
	case <-ctx.Done():
		release()
		if err := context.Cause(ctx); !errors.Is(err, context.DeadlineExceeded) {
			return nil, nil, err
		}
		return nil, nil, message.Errorf(message.Timeout, "the module is still being compiled, which happens once on each node; try again shortly")
	}

	if e.err != nil {
		release()
		return nil, nil, e.err
	}
	return e.c, release, nil
}

// entry returns the module's entry with a reference taken. It starts the compilation if the module is not cached.
func (c *cache) entry(hash string, module []byte) (*entry, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clock++
	e := c.entries[hash]
	if e == nil {
		if c.closed {
			return nil, stoppingError()
		}
		if c.compiling >= c.maxCompiling {
			return nil, message.Errorf(message.Busy, "%d modules are already being compiled; try again, or use another node", c.compiling)
		}
		if sum := sha256.Sum256(module); hex.EncodeToString(sum[:]) != hash {
			return nil, message.Errorf(message.Corrupt, "the module does not match its hash %s; add it again", message.Quote(hash))
		}
		e = &entry{ready: make(chan struct{})}
		c.entries[hash] = e
		c.compiling++
		c.done.Go(func() { c.compile(e, hash, module) })
	}
	e.refs++
	e.lastUsed = c.clock
	return e, nil
}

// compile compiles the module of e, and wakes the jobs that wait for it. A failure is not cached.
func (c *cache) compile(e *entry, hash string, module []byte) {
	c.compiler <- struct{}{}
	m, err := compile(module, c.config, c.limit)
	<-c.compiler

	c.mu.Lock()
	defer c.mu.Unlock()
	c.compiling--
	e.c, e.err = m, err
	if err != nil {
		e.c = nil
		delete(c.entries, hash)
	}
	close(e.ready)
	c.evict()
}

func (c *cache) release(e *entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e.refs--
	c.evict()
}

// evict closes unused modules until the cache is within its limits, or all of them if it is closed. c.mu is held.
func (c *cache) evict() {
	for {
		count, bytes := 0, 0
		oldest := "" // the hash of the least recently used module that no job is using
		for hash, e := range c.entries {
			if e.c == nil {
				continue // still being compiled
			}
			count++
			bytes += e.c.cost
			if e.refs == 0 && (oldest == "" || e.lastUsed < c.entries[oldest].lastUsed) {
				oldest = hash
			}
		}

		withinLimits := count <= maxCached && bytes <= maxCachedBytes
		if oldest == "" || (withinLimits && !c.closed) {
			return
		}
		c.entries[oldest].c.close()
		delete(c.entries, oldest)
	}
}

// close waits for compilations and closes every module. All jobs must have ended.
func (c *cache) close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.done.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.evict()
}
