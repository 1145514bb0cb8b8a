//go:build linux && !portable

package spill

import (
	"crypto/rand"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"dmalloc/internal/testing/slow"
)

// mountBtrfs mounts a small, empty btrfs. It skips the test where that is not possible.
func mountBtrfs(t *testing.T) (dir string) {
	image, dir := filepath.Join(t.TempDir(), "image"), t.TempDir()
	if err := errors.Join(os.WriteFile(image, nil, 0o600), os.Truncate(image, 160<<20)); err != nil {
		t.Fatal(err)
	}
	for _, command := range [][]string{{"mkfs.btrfs", "-q", image}, {"mount", "-o", "loop", image, dir}} {
		if out, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
			t.Skipf("this test needs root, mkfs.btrfs and a loop device: %v: %s", err, out)
		}
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil { // the mapping lasts until it is collected
			t.Error(err)
		}
	})
	return dir
}

// fillDisk takes all free space of a file system, as another program might.
func fillDisk(t *testing.T, dir string) {
	f, err := os.CreateTemp(dir, "filler")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for _, size := range []int{1 << 20, pageSize} {
		data := make([]byte, size)
		_, _ = rand.Read(data) // it never fails, and random bytes do not compress
		for err = nil; err == nil; {
			_, err = f.Write(data)
		}
		if !errors.Is(err, syscall.ENOSPC) {
			t.Fatal(err)
		}
		_ = f.Sync() // it may report the full disk again
	}
}

// SPILL1 on a copy-on-write file system: pages that were written out can be changed again after the disk has filled.
func TestFullBtrfs(t *testing.T) {
	slow.Skip(t)
	t.Run("plain", func(t *testing.T) { overwriteOnFullDisk(t, mountBtrfs(t)) })
	t.Run("compressed directory", func(t *testing.T) {
		dir := mountBtrfs(t)
		if out, err := exec.Command("chattr", "+c", dir).CombinedOutput(); err != nil {
			t.Skipf("this test needs chattr: %v: %s", err, out)
		}
		overwriteOnFullDisk(t, dir)
	})
}

func overwriteOnFullDisk(t *testing.T, dir string) {
	f := open(t, Config{Dir: dir})
	if f.CopyOnWrite() {
		t.Error("copy-on-write is still on")
	}
	arena, pages := f.Arena(), make([][]byte, 64) // few, because each fault is slow on a full btrfs
	for i := range pages {
		pages[i] = arena.Take()
		pages[i][0] = 1
	}
	f.evict(t)
	fillDisk(t, dir)

	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if fault := recover(); fault != nil {
			t.Errorf("a write to a page would have ended the node: %v", fault)
		}
	}()
	for range 8 { // pages that were reserved and never written
		p := arena.Take()
		p[0], pages = 1, append(pages, p)
	}
	for round := range byte(2) {
		for i, p := range pages {
			if p[0] != round+1 {
				t.Fatalf("page %d has %d, want %d", i, p[0], round+1)
			}
			p[0]++
		}
		f.evict(t)
	}
}
