package snapshots

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/message"
)

func entriesOf(t *testing.T, dir string) (names []string) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

func snapshotOfDay(day int) message.Snapshot {
	return message.Snapshot{ID: strings.Repeat("ab", 32), TakenMS: time.Date(2030, 1, day, 2, 0, 0, 0, time.UTC).UnixMilli()}
}

func TestBackupFileAppearsWhenComplete(t *testing.T) {
	dir := backupDir{filepath.Join(t.TempDir(), "new", "backups"), "c1", 2}
	name := dir.name(snapshotOfDay(9))
	if name != "dmalloc-20300109T020000.000Z-c1-abababab.snap" {
		t.Errorf("the name is %s", name)
	}
	err := dir.store(t.Context(), name, func(w io.Writer) error {
		_, _ = io.WriteString(w, "half")
		if slices.Contains(entriesOf(t, dir.path), name) {
			t.Error("the incomplete file has its final name")
		}
		return syscall.ENOSPC
	})
	if left := entriesOf(t, dir.path); !errors.Is(err, syscall.ENOSPC) || len(left) > 0 {
		t.Errorf("a full disk gave %v and left %q", err, left)
	}

	if err := os.WriteFile(filepath.Join(dir.path, dir.tempPrefix()+"2.tmp"), []byte("left by a crash"), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{"whole", "from a node that shares the directory"} {
		if err := dir.store(t.Context(), name, func(w io.Writer) error { _, err := io.WriteString(w, text); return err }); err != nil {
			t.Fatal(err)
		}
	}
	path := filepath.Join(dir.path, name)
	if got, _ := os.ReadFile(path); string(got) != "whole" || len(entriesOf(t, dir.path)) != 1 {
		t.Errorf("the file has %q, among %q", got, entriesOf(t, dir.path))
	}
	for _, p := range []string{path, dir.path} {
		if info, err := os.Stat(p); err != nil || info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s is not private: %v, %v", p, info, err)
		}
	}
}

// SNAPSHOTS4
func TestPruneRemovesOnlyOwnOlderFiles(t *testing.T) {
	dir := backupDir{filepath.Join(t.TempDir(), "with [brackets] and spaces"), "c1", 0}
	own := func(day int) string { return dir.name(snapshotOfDay(day)) }
	abandoned := dir.tempPrefix() + "7.tmp"
	stay := []string{own(4), own(5), own(20), backupDir{cluster: "c2"}.name(snapshotOfDay(1)), own(1) + ".gz", "copy of " + own(1), "heap.snap", dir.tempPrefix() + "1.tmp"}
	if err := os.MkdirAll(filepath.Join(dir.path, own(3)), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range append([]string{own(1), own(2), abandoned}, stay...) {
		if err := os.WriteFile(filepath.Join(dir.path, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Chtimes(filepath.Join(dir.path, abandoned), time.Time{}, time.Now().Add(-2*abandonedAt)); err != nil {
		t.Fatal(err)
	}
	if err := dir.prune(own(6), 1); err != nil || !slices.Contains(entriesOf(t, dir.path), own(1)) {
		t.Errorf("pruned without a complete newer file: %v", err)
	}
	if err := dir.prune(own(5), 2); err != nil {
		t.Fatal(err)
	}
	stay = append(stay, own(3))
	if slices.Sort(stay); !slices.Equal(entriesOf(t, dir.path), stay) {
		t.Errorf("left %q, want %q", entriesOf(t, dir.path), stay)
	}
}

// A backup on the node's own disk stops before it takes the space of the log.
func TestBackupLeavesTheReserve(t *testing.T) {
	var file bytes.Buffer
	const disk, reserve = 8 * spaceCheckBytes, 4 * spaceCheckBytes
	w := &reserveGuard{w: &file, cfg: &Config{Reserve: reserve, FreeSpace: func() uint64 { return uint64(disk - file.Len()) }}}
	var err error
	for err == nil && file.Len() < disk {
		_, err = w.Write(make([]byte, 64<<10))
	}
	if got := cause(fmt.Errorf("save: %w", err)); !errors.Is(got, reserveError(reserve)) || file.Len() < disk-reserve || file.Len() > disk-reserve+2*spaceCheckBytes {
		t.Errorf("stopped after %d bytes: %v", file.Len(), got)
	}
}

func TestBackupWaitsWhileAnotherNodeWrites(t *testing.T) {
	path := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		var writers sync.WaitGroup
		var written atomic.Int32
		for node := range message.NodeID(2) {
			dir := backupDir{path, "c1", node}
			writers.Go(func() {
				err := dir.store(t.Context(), dir.name(snapshotOfDay(9)), func(w io.Writer) (err error) {
					for written.Add(1); err == nil && dir.tempBytes() < 8<<20; time.Sleep(lockTimeout / 2) {
						_, err = w.Write(make([]byte, 1<<20))
					}
					return err
				})
				if err != nil {
					t.Error(err)
				}
			})
		}
		if writers.Wait(); written.Load() != 1 {
			t.Errorf("%d nodes wrote the file", written.Load())
		}
	})
}
