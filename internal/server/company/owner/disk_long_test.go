//go:build long

package owner

import (
	"os"
	"strings"
	"testing"
)

// The disk may fail at any point: during startup, under load, in a snapshot or during shutdown. The node reports the failure
// once, in one line, and does not panic. After a restart, it has every acknowledged write. Each node runs in a child process,
// because blocked goroutines end only with the process, and because all Dragonboat hosts in a process share some locks.
func TestDiskFailsAnywhere(t *testing.T) {
	if dir := os.Getenv("DMALLOC_DISK_FAILS"); dir != "" {
		childMain(dir)
		return
	}
	const (
		start = 48      // the writes and syncs of the first start, which all differ
		never = 1 << 30 // more writes and syncs than any run makes
	)
	total := never - runChild(t, never, nil).left
	said := map[string]int{}
	tried := 0
	for n := 0; n < total && !t.Failed(); n++ {
		if n < start && n%2 == 1 || n > start && n%7 != 0 {
			continue
		}
		tried++
		which := tried % len(diskCauses)
		l := runChild(t, n, diskCauses[which].err)
		if l.end == "" {
			continue // the child finished before the disk failed
		}
		checkDiskLine(t, l.end, l.dir, diskCauses[which].is)
		_, what, _ := strings.Cut(l.end, "failed to ")
		said[strings.Fields(what + " ")[0]]++
	}
	t.Logf("the disk failed at %d of %d writes and syncs: %v", tried, total, said)
	for _, op := range []string{"make", "create", "write", "sync"} {
		if said[op] == 0 {
			t.Errorf("no failure of %s was met", op)
		}
	}
}
