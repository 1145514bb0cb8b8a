package disk

import (
	"encoding/binary"
	"slices"
	"sync"

	"github.com/cespare/xxhash/v2"

	"dmalloc/internal/core/company/ordered"
	"dmalloc/message"
)

// entry is the location of a register's live record. It contains no pointers, so that the garbage collector need not scan
// millions of entries.
type entry struct {
	id     message.RegisterID
	tag    message.Tag
	number uint32 // of the segment
	offset uint32 // of the record
	size   uint32 // of the value
}

func (e entry) sameLocation(o entry) bool { return e.number == o.number && e.offset == o.offset }

// index maps each register to its live, durable record. Only the writer changes it, and any goroutine may read it.
type index struct {
	shards int
	shard  func(message.RegisterID) int

	mu       sync.RWMutex
	tree     ordered.Tree[entry]
	segments map[uint32]*segment
	digests  []uint64 // by shard, the sum of its registers' hashes; replicas compare these sums to detect differences
	counts   []int    // of registers, by shard
	live     int64    // total size of the live records
}

func newIndex(o Options) *index {
	return &index{
		shards:   o.Shards,
		shard:    o.Shard,
		tree:     ordered.New(func(a, b entry) bool { return a.id.Less(b.id) }),
		segments: map[uint32]*segment{},
		digests:  make([]uint64, o.Shards),
		counts:   make([]int, o.Shards),
	}
}

// shardOf returns a register's shard, or an error if Options.Shard returns one that is out of range.
func (x *index) shardOf(r message.RegisterID) (int, error) {
	s := x.shard(r)
	if s < 0 || s >= x.shards {
		return 0, message.Errorf(message.InvalidArgument, "%s cannot be in shard %d: there are %d shards, numbered from 0", r, s, x.shards)
	}
	return s, nil
}

// digest returns a register's contribution to its shard's digest. The function must never change, because replicas compare
// digests.
func digest(r message.RegisterID, t message.Tag) uint64 {
	var b [48]byte
	for i, word := range [...]uint64{uint64(r.Space), r.Address, t.TS, t.Op} {
		binary.LittleEndian.PutUint64(b[8*i:], word)
	}
	copy(b[32:], t.Writer[:])
	return xxhash.Sum64(b[:])
}

// find returns a register's entry and the segment that holds its record.
func (x *index) find(r message.RegisterID) (entry, *segment, bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	e, ok := x.tree.Get(entry{id: r})
	return e, x.segments[e.number], ok
}

// tag returns a register's durable tag, or the zero tag if it has none.
func (x *index) tag(r message.RegisterID) message.Tag {
	e, _, _ := x.find(r)
	return e.tag
}

// put makes e the live entry of its register. x.mu is held.
func (x *index) put(e entry, shard int) {
	old, replaced := x.tree.ReplaceOrInsert(e)
	if replaced {
		x.subtract(old, shard)
	}
	x.digests[shard] += digest(e.id, e.tag)
	x.counts[shard]++
	x.addLiveBytes(e, recordSize(int(e.size)))
}

// drop removes an entry. x.mu is held.
func (x *index) drop(e entry, shard int) {
	x.tree.Delete(e)
	x.subtract(e, shard)
}

// subtract removes an entry from the digests and the totals. x.mu is held.
func (x *index) subtract(e entry, shard int) {
	x.digests[shard] -= digest(e.id, e.tag)
	x.counts[shard]--
	x.addLiveBytes(e, -recordSize(int(e.size)))
}

// addLiveBytes adjusts the live bytes of the store and of e's segment, by which the compactor chooses its work. x.mu is held.
func (x *index) addLiveBytes(e entry, bytes int64) {
	x.live += bytes
	x.segments[e.number].live += bytes
}

// page returns up to n entries, starting at from. If more is true, further entries start at next.
func (x *index) page(from message.RegisterID, n int) (page []entry, next message.RegisterID, more bool) {
	page = make([]entry, 0, n)
	x.mu.RLock()
	defer x.mu.RUnlock()

	ordered.AscendFrom(x.tree, entry{id: from}, func(e entry) bool {
		if len(page) == n {
			next = e.id
			more = true
			return false
		}
		page = append(page, e)
		return true
	})
	return page, next, more
}

// walk calls each for the entries in order, starting at from, until it returns false. It holds no lock during the calls, so it
// may or may not see concurrent changes.
func (x *index) walk(from message.RegisterID, each func(entry) bool) {
	for more := true; more; {
		var page []entry
		page, from, more = x.page(from, pageEntries)
		for _, e := range page {
			if !each(e) {
				return
			}
		}
	}
}

// segmentEntries returns the entries whose records are in the given segment. They are sorted by offset, so that the compactor
// reads the file from start to end.
func (x *index) segmentEntries(number uint32) []entry {
	var all []entry
	x.walk(message.RegisterID{}, func(e entry) bool {
		if e.number == number {
			all = append(all, e)
		}
		return true
	})
	slices.SortFunc(all, func(a, b entry) int { return int(int64(a.offset) - int64(b.offset)) })
	return all
}

// dropShards removes all registers of the shards that are set in gone. It releases the lock after each page of entries.
func (x *index) dropShards(gone []bool) (dropped int) {
	var from message.RegisterID
	for more := true; more; {
		var page []entry
		page, from, more = x.page(from, pageEntries)

		x.mu.Lock()
		for _, e := range page {
			shard, err := x.shardOf(e.id)
			if err == nil && gone[shard] {
				x.drop(e, shard)
				dropped++
			}
		}
		x.mu.Unlock()
	}
	return dropped
}
