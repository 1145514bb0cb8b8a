package tables

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"reflect"
	"runtime"
	"sync"
	"sync/atomic"
	"weak"

	"dmalloc/internal/client/kv"
	"dmalloc/internal/core/tables"
	"dmalloc/message"
)

// The object cache has two layers. A map of weak pointers finds every object that is still alive, so the program never has two
// copies of one object. A ring of strong pointers, which is limited in size, keeps recently used objects alive after the program
// has dropped them. Both are divided into shards by the first byte of the key.

// Content is a typed handle for a content-addressed table: the key of each object is the SHA-256 of its encoding. It caches the
// objects that it has loaded; see [Ref]. It is safe for concurrent use.
type Content[V any] struct {
	tc         *TableClient
	name       string
	shards     [cacheShards]cacheShard[V]
	shardLimit int64 // bytes of objects that each shard keeps alive
}

const (
	cacheShards = 64
	// DefaultRefs is the default size, in bytes, of a Content's cache of objects that are not in use.
	DefaultRefs = 64 << 20
)

// Ref is a lazily loaded reference to an immutable object in a content-addressed table. The zero value is a null reference. A Ref
// inside a value is stored as the object's key.
//
//	A1  While the program holds an object, Get returns the same pointer. The objects that are cached beyond that do not
//	    exceed the Content's cache size.
type Ref[V any] struct {
	key     tables.Digest
	content *Content[V]
}

// ContentOf returns a handle for an existing content-addressed table. Programs call client.ContentOf. The handle caches up to
// cacheBytes of objects that are not in use, measured as they are stored; 0 means DefaultRefs.
//
// Create one Content per table and per type: a Ref inside a decoded value is bound to the newest Content for its type.
func ContentOf[V any](tc *TableClient, name string, cacheBytes int64) *Content[V] {
	cacheBytes = cmp.Or(cacheBytes, DefaultRefs)
	c := &Content[V]{tc: tc, name: name, shardLimit: cacheBytes / cacheShards}
	tc.contents.Store(reflect.TypeFor[V](), c)
	return c
}

// Put stores an object unless it already exists, and returns a reference to it. It does not retain v.
func (c *Content[V]) Put(ctx context.Context, v *V) (r Ref[V], err error) {
	err = c.tc.store.WithTable(ctx, c.name, func(s *kv.Schema) error {
		t, kind := s.NewestType()
		b, err := t.Encode(*v)
		if err != nil {
			return err
		}

		// With the empty key, the put derives the key from the value. The last argument of putValue is the TTL: 0 means no
		// expiry.
		if t.IsBytes() && len(b) > message.MaxValue {
			_, err = putChunked(ctx, c.tc.store, s, "", bytes.NewReader(b), kind, kv.AnyVersion)
		} else {
			_, err = putValue(ctx, c.tc.store, s, "", b, kind, kv.AnyVersion, 0)
		}
		if err != nil {
			return err
		}
		r = Ref[V]{key: sha256.Sum256(b), content: c}
		return nil
	})
	return r, err
}

// Ref returns a reference to the object with a key of 64 hexadecimal digits. It sends nothing.
func (c *Content[V]) Ref(key string) (Ref[V], error) {
	r := Ref[V]{content: c}
	err := r.UnmarshalText([]byte(key))
	return r, err
}

// Get returns the object, and loads it unless it is cached. All callers share the object, so it must not be modified. A cached
// object never becomes stale, so Get then sends nothing. It fails with Missing if the object has been removed from the table.
func (r Ref[V]) Get(ctx context.Context) (*V, error) {
	if r.content == nil {
		if r.IsZero() {
			return nil, message.Errorf(message.InvalidArgument, "the reference is empty; check IsZero before calling Get")
		}
		return nil, message.Errorf(message.InvalidArgument,
			"reference %s is not bound to a table; call ContentOf for its type before reading the value that contains it", r.key)
	}

	shard := &r.content.shards[r.key[0]%cacheShards]
	for {
		if object := shard.get(r.key); object != nil {
			return &object.value, nil
		}
		e, mustLoad := shard.startLoad(r.key)
		if mustLoad {
			return r.load(ctx, shard, e)
		}
		select {
		case <-e.loaded: // try again: the load may have failed, perhaps because its caller's context ended
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// Raw returns the object's stored encoding: the bytes themselves for the type bytes, and CBOR otherwise.
func (r Ref[V]) Raw(ctx context.Context) ([]byte, error) {
	if r.content == nil {
		return nil, message.Errorf(message.InvalidArgument, "the reference is empty or not bound to a table")
	}
	b, _, err := r.content.read(ctx, r.key)
	return b, err
}

// read loads an object's encoding, and verifies it against its key.
func (c *Content[V]) read(ctx context.Context, key tables.Digest) (b []byte, t *tables.Type, err error) {
	err = c.tc.store.WithTable(ctx, c.name, func(s *kv.Schema) error {
		k, row, err := getRow(ctx, c.tc.store, s, key.String())
		if err != nil {
			return err
		}
		t, err = s.TypeOf(k.Kind)
		if err != nil {
			return err
		}

		b = k.Data
		if row.manifest != nil {
			var whole bytes.Buffer
			if err := copyChunks(ctx, c.tc.store, s, row.manifest, &whole); err != nil {
				return err
			}
			b = whole.Bytes()
		}
		if sha256.Sum256(b) != key {
			return message.Errorf(message.Corrupt, "the value stored at %s/%s does not match its SHA-256", c.name, key)
		}
		return nil
	})
	return b, t, err
}

// load reads and decodes the object, and completes the cache entry e, which wakes the callers that wait for it.
func (r Ref[V]) load(ctx context.Context, shard *cacheShard[V], e *cacheEntry[V]) (*V, error) {
	var loaded *cachedObject[V] // stays nil after a failure
	defer func() { shard.finishLoad(r.key, e, loaded, r.content.shardLimit) }()

	stored, t, err := r.content.read(ctx, r.key)
	if err != nil {
		return nil, err
	}
	object := &cachedObject[V]{size: int64(len(stored))}
	if err := t.Decode(stored, &object.value); err != nil {
		return nil, err
	}
	r.content.tc.bindRefs(reflect.ValueOf(&object.value).Elem()) // so that Get works on the references inside the object
	loaded = object
	return &loaded.value, nil
}

// cachedObject holds a decoded object. It is padded so that the runtime's tiny allocator does not batch it with other objects,
// which would keep it alive.
type cachedObject[V any] struct {
	value V
	size  int64 // stored size
	_     uintptr
}

// cacheEntry is an object that is being loaded or may still be alive.
type cacheEntry[V any] struct {
	object     weak.Pointer[cachedObject[V]] // valid once ready is set
	referenced atomic.Bool                   // the object was used since the clock's hand last passed it
	ready      atomic.Bool                   // the load has succeeded
	loaded     chan struct{}                 // closed when the load has ended
}

// cacheShard finds live objects through weak pointers. Its ring holds strong pointers to a bounded set of them, and evicts by the
// CLOCK algorithm: an object that was used since the hand last passed stays for another round.
type cacheShard[V any] struct {
	mu      sync.RWMutex // guards the fields below
	entries map[tables.Digest]*cacheEntry[V]
	ring    []clockSlot[V]
	hand    int   // the index in ring of the next candidate for eviction
	bytes   int64 // the total size of the objects in ring
}

// clockSlot keeps an object alive.
type clockSlot[V any] struct {
	object *cachedObject[V]
	entry  *cacheEntry[V]
}

// get returns the cached object of a key, or nil.
func (s *cacheShard[V]) get(key tables.Digest) *cachedObject[V] {
	s.mu.RLock()
	e := s.entries[key]
	s.mu.RUnlock()
	if e == nil || !e.ready.Load() {
		return nil
	}
	object := e.object.Value()
	// Mark the object as used. Reading the flag first spares concurrent readers a write to shared memory.
	if object != nil && !e.referenced.Load() {
		e.referenced.Store(true)
	}
	return object
}

// startLoad returns the entry of a key, and creates it if necessary. mustLoad is true for the one caller that must load it.
func (s *cacheShard[V]) startLoad(key tables.Digest) (e *cacheEntry[V], mustLoad bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	e = s.entries[key]
	loadingOrAlive := e != nil && (!e.ready.Load() || e.object.Value() != nil)
	if loadingOrAlive {
		return e, false
	}

	if s.entries == nil {
		s.entries = map[tables.Digest]*cacheEntry[V]{}
	}
	e = &cacheEntry[V]{loaded: make(chan struct{})}
	s.entries[key] = e
	return e, true
}

// finishLoad completes a load. object is nil if the load has failed.
func (s *cacheShard[V]) finishLoad(key tables.Digest, e *cacheEntry[V], object *cachedObject[V], limit int64) {
	defer close(e.loaded)
	s.mu.Lock()
	defer s.mu.Unlock()

	if object == nil {
		delete(s.entries, key)
		return
	}
	e.object = weak.Make(object)
	e.ready.Store(true)
	// Once the garbage collector has freed the object, remove its entry.
	runtime.AddCleanup(object, func(key tables.Digest) { s.removeCollected(key, e) }, key)
	s.retain(clockSlot[V]{object: object, entry: e}, limit) // keeps the object alive for a while after its last use
}

// removeCollected removes the entry of a garbage-collected object, unless a newer entry has replaced it.
func (s *cacheShard[V]) removeCollected(key tables.Digest, e *cacheEntry[V]) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// plantedSuccessor is an injected bug for tests, and false in normal builds.
	if s.entries[key] == e || plantedSuccessor {
		delete(s.entries, key)
	}
}

// retain adds an object to the ring, and evicts others to stay within limit.
func (s *cacheShard[V]) retain(slot clockSlot[V], limit int64) {
	if slot.object.size > limit {
		return
	}

	s.bytes += slot.object.size
	// Concurrent readers can keep marking objects, so the hand stops sparing them after two turns.
	for chances := 2 * len(s.ring); s.bytes > limit && len(s.ring) > 0; chances-- {
		s.hand %= len(s.ring)
		candidate := s.ring[s.hand]
		if chances > 0 {
			wasUsed := candidate.entry.referenced.Swap(false)
			if wasUsed {
				s.hand++
				continue
			}
		}

		// Evict the candidate, and move the last slot into its place.
		last := len(s.ring) - 1
		s.bytes -= s.ring[s.hand].object.size
		s.ring[s.hand] = s.ring[last]
		s.ring[last] = clockSlot[V]{}
		s.ring = s.ring[:last]
	}
	s.ring = append(s.ring, slot)
}
