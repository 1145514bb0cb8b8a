package tables

import (
	"bytes"
	"context"
	"crypto/sha256"
	"reflect"
	"runtime"
	"sync"
	"sync/atomic"
	"weak"

	"dmalloc/client/internal/kv"
	"dmalloc/internal/core/table"
	"dmalloc/message"
)

// Content is a table with keys by content, whose values are of type V. Objects that a program has are shared: see Ref. Many goroutines
// may use it at once.
type Content[V any] struct {
	tc         *TableClient
	name       string
	shards     [cacheShards]cacheShard[V]
	shardLimit int64 // strong bytes of a shard
}

const (
	cacheShards = 64
	// DefaultRefs is how many bytes of objects that nobody uses a Content keeps for the next who asks.
	DefaultRefs = 64 << 20
)

// Ref leads to an object by its content. The zero value leads nowhere. A Ref in a value is stored as the key that it is.
//
//	A1  While somebody has an object, Get returns the same one. What is kept beyond that has at most so many bytes as the Content was
//	    made with.
type Ref[V any] struct {
	key     table.Digest
	content *Content[V]
}

// ContentOf is a table that was made with MakeTable, or with kv in the shell. It keeps up to so many bytes of stored objects that nobody
// uses; 0 means DefaultRefs. Make one for a table, and one for a type: a Ref inside a value belongs to the one that was made last for its
// type.
func ContentOf[V any](tc *TableClient, name string, cacheBytes int64) *Content[V] {
	if cacheBytes == 0 {
		cacheBytes = DefaultRefs
	}
	c := &Content[V]{tc: tc, name: name, shardLimit: cacheBytes / cacheShards}
	tc.contents.Store(reflect.TypeFor[V](), c)
	return c
}

// Put stores an object, unless it is there, and returns where it is. The object stays the caller's.
func (c *Content[V]) Put(ctx context.Context, v *V) (r Ref[V], err error) {
	err = c.tc.store.WithTable(ctx, c.name, func(s *kv.Schema) error {
		t, kind := s.NewestType()
		b, err := t.Encode(*v)
		if err != nil {
			return err
		}
		if t.IsBytes() && len(b) > message.MaxValue {
			if _, err = putChunked(ctx, c.tc.store, s, "", bytes.NewReader(b), kind, kv.AnyVersion); err != nil {
				return err
			}
		} else if _, err = putValue(ctx, c.tc.store, s, "", b, kind, kv.AnyVersion); err != nil {
			return err
		}
		r = Ref[V]{sha256.Sum256(b), c}
		return nil
	})
	return r, err
}

// Ref leads to the object with a key: 64 hexadecimal digits.
func (c *Content[V]) Ref(key string) (Ref[V], error) {
	r := Ref[V]{content: c}
	err := r.UnmarshalText([]byte(key))
	return r, err
}

// Get returns the object, loaded when it is asked for. It is shared by all who ask, so it must not be changed. It never gets old: a
// second Get sends nothing. Missing means that it was removed from the table.
func (r Ref[V]) Get(ctx context.Context) (*V, error) {
	if r.content == nil {
		if r.IsZero() {
			return nil, message.Errorf(message.InvalidArgument, "the reference leads nowhere; look at IsZero first")
		}
		return nil, message.Errorf(message.InvalidArgument, "the reference to %s belongs to no table; make a Content for its type before you read what it is in", r.key)
	}
	shard := &r.content.shards[r.key[0]%cacheShards]
	for {
		if b := shard.get(r.key); b != nil {
			return &b.value, nil
		}
		e, mustLoad := shard.startLoad(r.key)
		if mustLoad {
			return r.load(ctx, shard, e)
		}
		select {
		case <-e.loaded: // or the load has failed, perhaps because its caller's time was over
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// Raw returns the object as it is stored: as it is for bytes, else in CBOR.
func (r Ref[V]) Raw(ctx context.Context) ([]byte, error) {
	if r.content == nil {
		return nil, message.Errorf(message.InvalidArgument, "the reference leads nowhere")
	}
	b, _, err := r.content.read(ctx, r.key)
	return b, err
}

// read loads what is stored, and checks it by its digest.
func (c *Content[V]) read(ctx context.Context, key table.Digest) (b []byte, t *table.Type, err error) {
	err = c.tc.store.WithTable(ctx, c.name, func(s *kv.Schema) error {
		k, row, err := getRow(ctx, c.tc.store, s, key.String())
		if err != nil {
			return err
		}
		if t, err = s.TypeOf(k.Kind); err != nil {
			return err
		}
		if b = k.Data; row.manifest != nil {
			var whole bytes.Buffer
			if err := copyChunks(ctx, c.tc.store, s, row.manifest, &whole); err != nil {
				return err
			}
			b = whole.Bytes()
		}
		if sha256.Sum256(b) != key {
			return message.Errorf(message.Corrupt, "what is stored as %s/%s is something else", c.name, key)
		}
		return nil
	})
	return b, t, err
}

func (r Ref[V]) load(ctx context.Context, shard *cacheShard[V], e *cacheEntry[V]) (*V, error) {
	var b *cachedObject[V]
	defer func() { shard.finishLoad(r.key, e, b, r.content.shardLimit) }()
	stored, t, err := r.content.read(ctx, r.key)
	if err != nil {
		return nil, err
	}
	got := &cachedObject[V]{size: int64(len(stored))}
	if err := t.Decode(stored, &got.value); err != nil {
		return nil, err
	}
	r.content.tc.bindRefs(reflect.ValueOf(&got.value).Elem())
	b = got
	return &b.value, nil
}

// cachedObject has an object. It is larger than what the runtime puts together with others, which would keep it alive.
type cachedObject[V any] struct {
	value V
	size  int64 // as it is stored
	_     uintptr
}

// cacheEntry is an object that somebody has, or loads.
type cacheEntry[V any] struct {
	object     weak.Pointer[cachedObject[V]] // good once it is loaded
	referenced atomic.Bool
	ready      atomic.Bool
	loaded     chan struct{} // closed when the load is over
}

// cacheShard has the objects by key, and a ring of those that are kept while nobody uses them: one that was used since the hand came by last
// stays for another round.
type cacheShard[V any] struct {
	mu      sync.RWMutex // guards what follows
	entries map[table.Digest]*cacheEntry[V]
	ring    []clockSlot[V]
	hand    int
	bytes   int64
}

type clockSlot[V any] struct {
	box   *cachedObject[V]
	entry *cacheEntry[V]
}

// get is the object of a key, nil if nobody has it.
func (s *cacheShard[V]) get(key table.Digest) *cachedObject[V] {
	s.mu.RLock()
	e := s.entries[key]
	s.mu.RUnlock()
	if e == nil || !e.ready.Load() {
		return nil
	}
	b := e.object.Value()
	if b != nil && !e.referenced.Load() {
		e.referenced.Store(true)
	}
	return b
}

// startLoad is that of a key while it is loaded. mine says that the caller has to do that.
func (s *cacheShard[V]) startLoad(key table.Digest) (e *cacheEntry[V], mustLoad bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e = s.entries[key]; e != nil && (!e.ready.Load() || e.object.Value() != nil) {
		return e, false
	}
	if s.entries == nil {
		s.entries = map[table.Digest]*cacheEntry[V]{}
	}
	e = &cacheEntry[V]{loaded: make(chan struct{})}
	s.entries[key] = e
	return e, true
}

// finishLoad ends a load; b is nil if it has failed.
func (s *cacheShard[V]) finishLoad(key table.Digest, e *cacheEntry[V], b *cachedObject[V], limit int64) {
	defer close(e.loaded)
	s.mu.Lock()
	defer s.mu.Unlock()
	if b == nil {
		delete(s.entries, key)
		return
	}
	e.object = weak.Make(b)
	e.ready.Store(true)
	runtime.AddCleanup(b, func(key table.Digest) { s.removeCollected(key, e) }, key)
	s.retain(clockSlot[V]{b, e}, limit)
}

// removeCollected removes the entry of an object that was collected, unless another one has come in its place.
func (s *cacheShard[V]) removeCollected(key table.Digest, e *cacheEntry[V]) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.entries[key] == e || plantedSuccessor {
		delete(s.entries, key)
	}
}

// retain has an object stay, and lets go of others that are in the way.
func (s *cacheShard[V]) retain(k clockSlot[V], limit int64) {
	if k.box.size > limit {
		return
	}
	s.bytes += k.box.size
	for rounds := 2 * len(s.ring); s.bytes > limit && len(s.ring) > 0; rounds-- {
		s.hand %= len(s.ring)
		if x := s.ring[s.hand]; rounds > 0 && x.entry.referenced.Swap(false) {
			s.hand++
			continue
		}
		last := len(s.ring) - 1
		s.bytes -= s.ring[s.hand].box.size
		s.ring[s.hand], s.ring[last] = s.ring[last], clockSlot[V]{}
		s.ring = s.ring[:last]
	}
	s.ring = append(s.ring, k)
}
