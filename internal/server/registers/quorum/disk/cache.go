package disk

import (
	"sync/atomic"

	"dmalloc/message"
)

const (
	cacheSlots     = 8192 // a power of two
	maxCachedValue = 512  // bytes; limits the cached values to 4 MiB in total
)

// valueCache is a direct-mapped cache of small values, which saves a system call on repeated reads. Each register maps to one
// slot, which holds the value that was read last. A cached value is valid while its tag matches the index, because a tag has only
// one value (REGISTER3 of package registers). The cache therefore needs neither invalidation nor a lock.
type valueCache struct {
	slots [cacheSlots]atomic.Pointer[cachedValue]
	bytes atomic.Int64
}

// cachedValue is immutable.
type cachedValue struct {
	id    message.RegisterID
	tag   message.Tag
	value []byte
}

func (r *valueCache) slot(id message.RegisterID) *atomic.Pointer[cachedValue] {
	h := (id.Address ^ uint64(id.Space)<<56) * 0x9e3779b97f4a7c15
	return &r.slots[h>>32%cacheSlots]
}

// get returns a copy of an entry's value, if it is cached.
func (r *valueCache) get(e entry) ([]byte, bool) {
	m := r.slot(e.id).Load()
	if m == nil || m.id != e.id || m.tag != e.tag {
		return nil, false
	}
	return append(make([]byte, 0, len(m.value)), m.value...), true
}

// put caches a copy of an entry's value, unless it is too large.
func (r *valueCache) put(e entry, value []byte) {
	if len(value) > maxCachedValue {
		return
	}
	m := &cachedValue{e.id, e.tag, append([]byte(nil), value...)}
	if old := r.slot(e.id).Swap(m); old != nil {
		r.bytes.Add(-int64(len(old.value)))
	} else {
		r.bytes.Add(cacheSlotOverhead)
	}
	r.bytes.Add(int64(len(value)))
}

// cacheSlotOverhead estimates the memory that an occupied slot takes, excluding the value.
const cacheSlotOverhead = 96
