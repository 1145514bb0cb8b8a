package resources

import (
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"
	"testing/fstest"

	"dmalloc/message"
)

func TestNestedMemoryLimits(t *testing.T) {
	root := fstest.MapFS{
		fmt.Sprintf("proc/%d/cgroup", os.Getpid()): {Data: []byte("0::/a/b/c/d\n")},

		"sys/fs/cgroup/a/memory.max":       {Data: []byte("9000\n")}, // more than the RAM
		"sys/fs/cgroup/a/b/memory.max":     {Data: []byte("4000\n")},
		"sys/fs/cgroup/a/b/c/memory.max":   {Data: []byte("max\n")},
		"sys/fs/cgroup/a/b/c/d/memory.max": {Data: []byte("1000\n")},
	}
	var sizes []uint64
	for _, l := range memoryLimits(root, "boot", 8000) {
		sizes = append(sizes, l.Bytes)
		if l.Cgroup != (l.Bytes != 8000) {
			t.Errorf("got %+v, want Cgroup for all but the RAM", l)
		}
	}
	if want := []uint64{8000, 4000, 1000}; !slices.Equal(sizes, want) {
		t.Errorf("the limits are %d, want %d", sizes, want)
	}
}

// Every container sees its own cgroup as the root, so the path cannot tell them apart.
func TestLimitIDsShowWhatIsShared(t *testing.T) {
	inContainer := func(bootID string, inode uint64) []message.MemoryLimit {
		return memoryLimits(fstest.MapFS{
			fmt.Sprintf("proc/%d/cgroup", os.Getpid()): {Data: []byte("0::/\n")},

			"sys/fs/cgroup":            {Mode: os.ModeDir, Sys: &syscall.Stat_t{Ino: inode}},
			"sys/fs/cgroup/memory.max": {Data: []byte("1000\n")},
		}, bootID, 8000)
	}
	own := inContainer("boot", 1)
	for _, c := range []struct {
		name            string
		other           []message.MemoryLimit
		machine, cgroup bool
	}{
		{"the same container", inContainer("boot", 1), true, true},
		{"another container", inContainer("boot", 2), true, false},
		{"another machine", inContainer("other", 1), false, false},
	} {
		if machine, cgroup := own[0] == c.other[0], own[1] == c.other[1]; machine != c.machine || cgroup != c.cgroup {
			t.Errorf("%s: shares the machine: %t, the cgroup: %t; want %t, %t", c.name, machine, cgroup, c.machine, c.cgroup)
		}
	}

	before := WithHostLimit(own, "h")[2]
	if after := WithHostLimit(inContainer("rebooted", 7), "h")[2]; after != before || after.Bytes != 1000 {
		t.Errorf("the host's limit is %+v, and %+v after a reboot; want the same, of 1000 bytes", before, after)
	}
}
