package chunkstore

import (
	"encoding/binary"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/testing/slow"
)

// meteredFS counts the bytes that are read from Pebble's tables.
type meteredFS struct {
	vfs.FS
	read *atomic.Int64
}

type meteredFile struct {
	vfs.File
	read *atomic.Int64
}

func (m meteredFS) Open(path string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := m.FS.Open(path, options...)
	if err != nil || !strings.HasSuffix(path, ".sst") {
		return f, err
	}
	return meteredFile{f, m.read}, nil
}

func (f meteredFile) ReadAt(p []byte, at int64) (int, error) {
	f.read.Add(int64(len(p)))
	return f.File.ReadAt(p, at)
}

// The index of 512 MiB of pages fills the memtables several times. Looking up each new page must not read it again.
func TestFirstSnapshotDoesNotRereadIndex(t *testing.T) {
	slow.Thorough(t)
	slow.Sequential(t)
	const pages = 1 << 17
	files := meteredFS{vfs.NewMem(), new(atomic.Int64)}
	s, err := Open(Config{Dir: "store", Files: files})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	d := s.Draft()
	m := image.NewMemory(d)
	for i := range uint64(pages) {
		if err := m.Page(i, binary.AppendUvarint(nil, i+1)); err != nil {
			t.Fatal(err)
		}
	}
	root, _, err := m.End()
	if err == nil {
		err = d.Commit("first", nil, root)
	}
	if read := files.read.Load(); err != nil || read == 0 || read > 100*pages {
		t.Errorf("read %d bytes for %d pages: %v", read, pages, err)
	}
	if alone, err := s.ExclusiveBytes(t.Context(), "first"); err != nil || alone != d.Added() {
		t.Errorf("the only label has %d of %d bytes: %v", alone, d.Added(), err)
	}
	before := s.work.Load()
	if freed, err := s.Remove("first"); err != nil || freed != d.Added() || s.work.Load()-before != freed {
		t.Errorf("freed %d of %d bytes, and counted %d as work: %v", freed, d.Added(), s.work.Load()-before, err)
	}
}
