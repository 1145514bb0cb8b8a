package disk

import (
	"log/slog"
	"sync/atomic"

	"dmalloc/internal/core/integrity"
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
	sum   uint32 // of value; a flipped bit in the other fields only causes a miss
}

// slot returns the slot of a register, which it finds by Fibonacci hashing.
func (c *valueCache) slot(id message.RegisterID) *atomic.Pointer[cachedValue] {
	const goldenRatio = 0x9e3779b97f4a7c15 // 2^64 divided by the golden ratio
	key := id.Address ^ (uint64(id.Space) << 56)
	hash := (key * goldenRatio) >> 32
	return &c.slots[hash%cacheSlots]
}

// get returns a copy of an entry's value, if it is cached and intact.
func (c *valueCache) get(e entry, log *slog.Logger) ([]byte, bool) {
	cached := c.slot(e.id).Load()
	if cached == nil || cached.id != e.id || cached.tag != e.tag {
		return nil, false
	}
	value := make([]byte, 0, len(cached.value))
	value = append(value, cached.value...)
	if integrity.Sum(value) != cached.sum { // DISK2
		log.Error(integrity.DamagedCopy, "copy", "the value of a register", "register", e.id, "action", "read it from the disk again")
		return nil, false
	}
	return value, true
}

// put caches a copy of an entry's value, unless it is too large.
func (c *valueCache) put(e entry, value []byte) {
	if len(value) > maxCachedValue {
		return
	}

	cached := &cachedValue{id: e.id, tag: e.tag, value: append([]byte(nil), value...), sum: integrity.Sum(value)}
	evicted := c.slot(e.id).Swap(cached)
	if evicted != nil {
		c.bytes.Add(-int64(len(evicted.value)))
	} else {
		c.bytes.Add(cacheSlotOverhead)
	}
	c.bytes.Add(int64(len(value)))
}

// cacheSlotOverhead estimates the memory that an occupied slot takes, excluding the value.
const cacheSlotOverhead = 96
