//go:build linux

package mapd

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"strconv"
	"strings"
	"time"
)

const (
	shortShare = 0.05                 // of the memory: with less left, pages leave this machine
	roomyShare = 0.10                 // with less, it takes none from others; with more, programs keep what they like again
	pagedFrom  = 64 << 20 / chunkSize // chunks from which on the C library listens to wishes
)

// number is the one behind a word in a file of the kernel, or at its beginning; 0 if there is none.
func number(root fs.FS, name, word string) float64 {
	text, _ := fs.ReadFile(root, name)
	_, rest, _ := strings.Cut("\n"+string(text), "\n"+word)
	line, _, _ := strings.Cut(rest, "\n")
	n, _ := strconv.ParseFloat(strings.Trim(line, " kB"), 64)
	return n
}

// freeShare is how much of its memory is left to a process: of the machine's, or of the tightest cgroup around it.
func freeShare(root fs.FS, pid uint64) float64 {
	share := 1.0
	if all := number(root, "proc/meminfo", "MemTotal:"); all > 0 {
		share = number(root, "proc/meminfo", "MemAvailable:") / all
	}
	groups, _ := fs.ReadFile(root, fmt.Sprintf("proc/%d/cgroup", pid))
	_, group, _ := strings.Cut(string(groups), "0::")
	for dir := path.Join("sys/fs/cgroup", strings.TrimSpace(group)); strings.HasPrefix(dir, "sys/fs/cgroup"); dir = path.Dir(dir) {
		if most := number(root, dir+"/memory.max", ""); most > 0 {
			cache := number(root, dir+"/memory.stat", "inactive_file") + number(root, dir+"/memory.stat", "active_file")
			share = min(share, 1-(number(root, dir+"/memory.current", "")-cache)/most)
		}
	}
	return share
}

// wish is how many chunks a program should keep that has here of them, where share of its memory is left.
func wish(before, here uint64, share float64) uint64 {
	switch {
	case share < shortShare:
		return max(here-here/16, pagedFrom)
	case share > roomyShare:
		return 0
	}
	return before
}

// relieve makes room where memory is short: copies of shared pages go, and cold chunks of private heaps.
func (s *heaps) relieve() {
	root := os.DirFS("/")
	own := freeShare(root, uint64(os.Getpid()))
	if s.w.stash.full.Store(own < roomyShare); own < shortShare {
		for _, m := range s.w.all() {
			m.do(m.shed)
		}
	}
	s.locked(func() {
		for _, h := range s.all {
			if used := h.used.Load(); used > pagedFrom && !s.w.leaving.Load() {
				h.wish.Store(wish(h.wish.Load(), used-min(used, h.away.Load()), freeShare(root, h.pid.Load())))
			}
		}
	})
}

// shed gives this node's pages back to the log, at most once in idleTime. Programs fetch again what they use.
func (m *memory) shed() {
	if !m.flushing && time.Since(m.shedAt) >= idleTime {
		m.flushing = true
		m.flush(&flush{n: m.count(), drop: true, then: func(error) { m.flushing, m.shedAt = false, time.Now() }})
	}
}
