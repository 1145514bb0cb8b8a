package holder

import (
	"encoding/json"
	"errors"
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

const (
	// lossFile lists the ranges that the node's next process must report if this one ends now.
	lossFile = "unflushed.json"
	// maxLostRanges bounds a reply. While that many ranges are unreported, further leases write through.
	maxLostRanges = message.MaxBlocks
	// lostText is the text of a response that reports lost writes.
	lostText = "a lease ended before its cached writes were flushed"
)

// losses keeps track of absorbed writes until they are flushed or their loss is reported, also across a crash.
type losses struct {
	mu       sync.Mutex
	dirty    []cache.Range // of the leases that have absorbed writes
	lost     []cache.Range // not yet reported
	saved    []cache.Range // the content of lossFile
	bytes    uint64        // that this process has lost
	reported []lossReport  // the latest ones; at most maxLostRanges
}

// lossReport is the lost writes that a reply has listed.
type lossReport struct {
	to   requestID
	lost []message.Block
}

// LoadLosses takes over the ranges that the node's last process has left unflushed. Call it before any request is served.
func (h *Holder) LoadLosses() {
	data, err := os.ReadFile(filepath.Join(h.host.Dir(), lossFile))
	if err == nil {
		err = json.Unmarshal(data, &h.losses.saved)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		h.host.Log().Warn("cannot determine which cached writes were lost in the restart", "file", lossFile, "why", err.Error())
	}
	h.losses.lost = slices.Clone(h.losses.saved)
}

// saveLosses updates lossFile, and reports whether it is current. The caller holds losses.mu.
func (h *Holder) saveLosses() bool {
	all := slices.Concat(h.losses.dirty, h.losses.lost)
	if slices.Equal(all, h.losses.saved) {
		return true
	}
	durably := atomicfile.Options{SyncDir: func(dir string) error { return atomicfile.SyncDir(dir, syscall.EINVAL) }}
	err := atomicfile.WriteFile(os.OpenFile, filepath.Join(h.host.Dir(), lossFile), message.JSON(all), durably)
	if err == nil {
		h.losses.saved = all
	}
	return err == nil
}

// buffer puts a write into the cache, but only once lossFile has the range of its lease.
func (h *Holder) buffer(m *message.Message, lease message.Lease) cache.BufferResult {
	l := &h.losses
	l.mu.Lock()
	defer l.mu.Unlock()
	if x := (cache.Range{Address: lease.Address, Size: lease.Size}); !slices.Contains(l.dirty, x) {
		if l.dirty = append(l.dirty, x); len(l.lost) >= maxLostRanges || !h.saveLosses() {
			l.dirty = l.dirty[:len(l.dirty)-1]
			return cache.NotBuffered
		}
	}
	return h.cache.Buffer(m.Address, txnOf(m), m.Data, h.cfg.Uptime.Exact)
}

// forgetFlushed removes the leases that have ended from lossFile. To do that after each flush would cost a disk sync.
func (h *Holder) forgetFlushed() {
	l := &h.losses
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dirty = slices.DeleteFunc(l.dirty, func(x cache.Range) bool {
		lease, held := h.cache.At(x.Address, h.clock.Now())
		return !(held && lease.WriteBack) && h.cache.Unwritten(x.Address, x.Size) == 0 && l.bytes == h.cache.Stats().Lost
	})
	h.saveLosses() // after a failure, it only lists too much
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
	h.wakeUp()
	h.broadcast()
}

// lossesRecorded reports whether recordLost has received all that the cache has discarded.
func (h *Holder) lossesRecorded() bool {
	h.losses.mu.Lock()
	defer h.losses.mu.Unlock()
	return h.losses.bytes == h.cache.Stats().Lost
}

// takeLost removes and returns the lost writes that overlap a range, or all of them if size is 0. A retry of m gets them
// again, because the first reply may not have arrived.
func (h *Holder) takeLost(m *message.Message, at message.Addr, size uint64) (out []message.Block) {
	l := &h.losses
	l.mu.Lock()
	defer l.mu.Unlock()
	id := requestID{m.Client, m.Seq}
	if i := slices.IndexFunc(l.reported, func(r lossReport) bool { return r.to == id }); i >= 0 {
		return l.reported[i].lost
	}
	var rest []cache.Range
	for _, x := range l.lost {
		if overlaps := size == 0 || x.Address < at+message.Addr(size) && at < x.Address+message.Addr(x.Size); overlaps && len(out) < maxLostRanges {
			c, _ := x.Address.Company()
			out = append(out, message.Block{Company: c, Address: x.Address, Size: x.Size})
		} else {
			rest = append(rest, x)
		}
	}
	l.lost = rest
	if len(out) > 0 && m.Seq != 0 {
		l.reported = append(l.reported[max(0, len(l.reported)+1-maxLostRanges):], lossReport{id, out})
	}
	h.wakeUp()
	return out
}
