package resources

import (
	"fmt"
	"hash/fnv"
	"io/fs"
	"os"
	"slices"
	"syscall"

	"dmalloc/internal/sys/cgroup"
	"dmalloc/internal/sys/platform"
	"dmalloc/message"
)

// testMemoryVariable replaces the real limits with one machine of the given size, such as 64GiB. Tests of the built program set it,
// so that they give the same results on every machine.
const testMemoryVariable = "DMALLOC_TEST_MEMORY"

// Ballast is the part of a node's Go heap that only delays the garbage collector. It counts toward the collector's limit, but is
// never touched, and so takes no real memory.
const Ballast = 64 << 20

// MemoryLimits returns the limits on this process's memory, of which the last is the smallest. It returns none if it finds none.
func MemoryLimits() []message.MemoryLimit {
	if bytes, err := message.ParseSize(os.Getenv(testMemoryVariable)); err == nil {
		return []message.MemoryLimit{{ID: limitID(testMemoryVariable), Bytes: bytes}}
	}
	return memoryLimits(os.DirFS("/"), platform.BootID(), platform.TotalMemory())
}

// memoryLimits returns the machine's RAM, and then the limits of the process's cgroups from the outside in. It omits a limit that is
// no smaller than the one around it, which then has the same nodes or more.
//
// All containers on a machine see the same boot ID. They may see different paths for a cgroup, but see the same inode.
func memoryLimits(root fs.FS, bootID string, ram uint64) (all []message.MemoryLimit) {
	if bootID == "" { // nothing shows which nodes share this machine, so assume those with the same host name
		bootID, _ = os.Hostname()
	}
	add := func(l message.MemoryLimit) {
		if l.Bytes > 0 && (len(all) == 0 || l.Bytes < all[len(all)-1].Bytes) {
			all = append(all, l)
		}
	}

	add(message.MemoryLimit{ID: limitID(bootID), Bytes: ram})
	for _, g := range slices.Backward(cgroup.Memory(root, uint64(os.Getpid()))) {
		add(message.MemoryLimit{ID: limitID(bootID + identify(root, g.Dir)), Bytes: g.Limit, Cgroup: true})
	}
	return all
}

// identify returns a text that distinguishes a directory from all others on the machine.
func identify(root fs.FS, dir string) string {
	if info, err := fs.Stat(root, dir); err == nil {
		if s, ok := info.Sys().(*syscall.Stat_t); ok {
			return fmt.Sprintf("/%d/%d", s.Dev, s.Ino)
		}
	}
	return dir
}

// WithHostLimit adds to a launched node's limits one that all launched nodes of its host share, as they do the real ones. A restart
// of the machine or the container changes the IDs of the real limits. The first nodes to record the new IDs would otherwise seem to
// have the memory to themselves.
func WithHostLimit(limits []message.MemoryLimit, host string) []message.MemoryLimit {
	if len(limits) == 0 {
		return nil
	}
	smallest := limits[len(limits)-1]
	smallest.ID = limitID("host " + host)
	return append(limits, smallest)
}

func limitID(name string) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(name)) // never fails
	return h.Sum64()
}
