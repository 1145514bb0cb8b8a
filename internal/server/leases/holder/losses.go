package holder

import (
	"encoding/json"
	"errors"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"dmalloc/internal/core/leases/cache"
	"dmalloc/internal/sys/atomicfile"
	"dmalloc/message"
)

// A write that the cache has absorbed is lost if its lease ends, or the process crashes, before it is flushed. The next SYNC or
// RELEASE of its range must report that loss. To cover a crash, the holder records the range of a lease in a file before it
// absorbs the first write under that lease. The next process treats every range in the file as lost.

const (
	// lossFile lists the ranges that the node's next process must report if this one ends now.
	lossFile = "unflushed.json"
	// maxLostRanges bounds a reply. While that many ranges are unreported, further leases write through.
	maxLostRanges = message.MaxBlocks
	// lostText is the text of a response that reports lost writes.
	lostText = "a lease ended before its cached writes were flushed"
)

// losses keeps track of absorbed writes until they are flushed or their loss is reported, also across a crash. lossFile is meant
// to have the ranges in dirty and those in lost, and saveLosses brings it up to date.
type losses struct {
	mu sync.Mutex // guards what follows

	// Writes that may still be lost.
	dirty    []cache.Range              // the ranges of the leases that have absorbed writes, until forgetFlushed removes them
	flushing map[*cache.DirtyRange]bool // the pieces in flight, which the cache forgets if their lease ends meanwhile

	// Writes that have been lost. recordLost adds them to lost, and takeLost moves them to reported.
	lost     []cache.Range // not yet reported to a client
	saved    []cache.Range // what lossFile has now, dirty ranges included, so that saveLosses can skip an unnecessary write
	bytes    uint64        // the total size that recordLost has added in this process; see lossesKnownLocked
	reported []lossReport  // the latest replies that listed losses, for their retries; at most maxLostRanges
}

// lossReport is the lost writes that a reply has listed.
type lossReport struct {
	to   requestID
	lost []message.Block
}

// wholeHeap is the range of a SYNC without a size.
func wholeHeap() cache.Range {
	base := message.CompanyID(1).Base()
	return cache.Range{Address: base, Size: uint64(message.CompanyID(message.MaxCompany).Limit() - base)}
}

func rangeOf(l message.Lease) cache.Range { return cache.Range{Address: l.Address, Size: l.Size} }

// split divides x into the parts before, in and after y. Any of them may be empty.
func split(x, y cache.Range) (before, in, after cache.Range) {
	end := x.Address + message.Addr(x.Size)
	from := min(max(y.Address, x.Address), end)
	to := min(max(y.Address+message.Addr(y.Size), from), end)
	between := func(from, to message.Addr) cache.Range { return cache.Range{Address: from, Size: uint64(to - from)} }
	return between(x.Address, from), between(from, to), between(to, end)
}

// lossRecord is the content of lossFile.
type lossRecord struct {
	Ranges []cache.Range
	CRC    uint32
}

func checksum(all []cache.Range) uint32 { return crc32.Checksum(message.JSON(all), castagnoli) }

// LoadLosses takes over the ranges that the node's last process has left unflushed. Call it before any request is served.
func (h *Holder) LoadLosses() {
	data, err := os.ReadFile(filepath.Join(h.host.Dir(), lossFile))
	if errors.Is(err, fs.ErrNotExist) {
		return
	}

	var x lossRecord
	if err != nil || json.Unmarshal(data, &x) != nil || x.CRC != checksum(x.Ranges) {
		h.host.Log().Warn("the record of cached writes is unreadable, so any of them may have been lost", "file", lossFile)
		x.Ranges = []cache.Range{wholeHeap()}
	}
	h.losses.saved = x.Ranges
	h.losses.lost = slices.Clone(x.Ranges)
}

// saveLosses updates lossFile, and reports whether it is current. The caller holds losses.mu.
func (h *Holder) saveLosses() bool {
	all := slices.Concat(h.losses.dirty, h.losses.lost)
	if slices.Equal(all, h.losses.saved) {
		return true
	}

	var err error
	if path := filepath.Join(h.host.Dir(), lossFile); len(all) == 0 {
		err = os.RemoveAll(path) // it may be gone already
	} else {
		// Ignore EINVAL, which means that the file system cannot sync a directory.
		syncDir := func(dir string) error { return atomicfile.SyncDir(dir, syscall.EINVAL) }
		data := message.JSON(lossRecord{all, checksum(all)})
		err = atomicfile.WriteFile(os.OpenFile, path, data, atomicfile.Options{SyncDir: syncDir})
	}
	if err == nil {
		h.losses.saved = all
	}
	return err == nil
}

// buffer absorbs a write into the cache, but only once lossFile has the range of its lease. It returns NotBuffered if the write
// must go through the log instead.
func (h *Holder) buffer(m *message.Message, lease message.Lease) cache.BufferResult {
	l := &h.losses
	l.mu.Lock()
	defer l.mu.Unlock()
	if x := rangeOf(lease); !slices.Contains(l.dirty, x) {
		l.dirty = append(l.dirty, x)
		if len(l.lost) >= maxLostRanges || !h.saveLosses() {
			l.dirty = l.dirty[:len(l.dirty)-1]
			return cache.NotBuffered
		}
	}

	// If the write's address comes from a name, the lease must be no newer than the lookup of that name. An allocation cannot be
	// freed while its pages are leased, so the name then still refers to the same allocation. m.LookedUp is the log index of the
	// lookup, or the largest index if there is no name. The last argument is the clock with which the cache checks the lease.
	return h.cache.BufferIfLeasedBy(m.LookedUp(), m.Address, txnOf(m), m.Data, h.cfg.Uptime.Exact)
}

// forgetFlushed removes the leases that have no unflushed writes from lossFile. Unless evenActive is set, it keeps those that
// may absorb more writes, because adding a lease to the file again costs an fsync.
func (h *Holder) forgetFlushed(evenActive bool) {
	l := &h.losses
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dirty = slices.DeleteFunc(l.dirty, func(x cache.Range) bool {
		lease, held := h.cache.At(x.Address, h.clock.Now())
		mayAbsorbMore := held && lease.WriteBack
		if mayAbsorbMore && !evenActive {
			return false
		}
		return h.dirtyBytes(x) == 0 && h.lossesKnownLocked(x)
	})
	h.saveLosses() // a failure is harmless: the file then lists more ranges than necessary
}

// noteFlush records that the flush of a piece has begun (open is true), or that its outcome is known.
func (l *losses) noteFlush(p *cache.DirtyRange, open bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if open {
		l.flushing[p] = true
	} else {
		delete(l.flushing, p)
	}
}

// recordLost logs lost writes, and remembers them for the next SYNC or RELEASE.
func (h *Holder) recordLost(lost []cache.Range) {
	if len(lost) == 0 {
		return
	}
	h.losses.mu.Lock()
	defer h.losses.mu.Unlock()
	for _, x := range lost {
		h.host.Log().Warn("cached writes were lost: their lease ended before they were flushed", "address", x.Address, "size", x.Size)
		h.losses.lost = append(h.losses.lost, x)
		h.losses.bytes += x.Size
	}
	h.wakeUp()    // the background loop updates lossFile
	h.broadcast() // a SYNC or RELEASE may be waiting until the losses are known
}

// settled reports whether each absorbed write in a range has been flushed or recorded as lost. It has nothing to do with
// settling a run of preallocated blocks.
func (h *Holder) settled(x cache.Range) bool { return h.dirtyBytes(x) == 0 && h.lossesKnown(x) }

// lossesKnown reports whether losses.lost is complete for a range: no flush in it is in flight, and every loss so far is
// recorded. Unlike settled, it ignores the writes that are still dirty in the cache.
func (h *Holder) lossesKnown(x cache.Range) bool {
	h.losses.mu.Lock()
	defer h.losses.mu.Unlock()
	return h.lossesKnownLocked(x)
}

func (h *Holder) lossesKnownLocked(x cache.Range) bool {
	for p := range h.losses.flushing {
		if _, in, _ := split(x, cache.Range{Address: p.Address, Size: uint64(len(p.Data))}); in.Size > 0 {
			return false
		}
	}
	// The cache counts lost bytes before recordLost lists them. The totals are equal when recordLost has caught up.
	return h.losses.bytes == h.cache.Stats().Lost
}

// takeLost removes and returns the lost writes in a range. A retry of m gets them again, because the first reply may not have
// arrived.
func (h *Holder) takeLost(m *message.Message, asked cache.Range) (out []message.Block) {
	l := &h.losses
	l.mu.Lock()
	defer l.mu.Unlock()
	id := requestID{m.Client, m.Seq}
	if i := slices.IndexFunc(l.reported, func(r lossReport) bool { return r.to == id }); i >= 0 {
		return l.reported[i].lost
	}

	// Take the part of each lost range that is in asked, and keep the rest for later requests.
	var rest []cache.Range
	for _, x := range l.lost {
		if before, in, after := split(x, asked); in.Size > 0 && len(out) < maxLostRanges {
			c, _ := in.Address.Company()
			out = append(out, message.Block{Company: c, Address: in.Address, Size: in.Size})
			rest = append(rest, before, after)
		} else {
			rest = append(rest, x)
		}
	}

	l.lost = slices.DeleteFunc(rest, func(x cache.Range) bool { return x.Size == 0 })
	if len(out) > 0 && m.Seq != 0 { // without a sequence number, a retry cannot be recognized
		forgotten := max(0, len(l.reported)+1-maxLostRanges)
		l.reported = append(l.reported[forgotten:], lossReport{id, out})
	}
	h.wakeUp() // the background loop updates lossFile
	return out
}
