package chunkstore

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"dmalloc/internal/core/snapshots/image"
)

// A read-only store opens and reads on a file system that refuses every write, also with the leftovers of a crash.
func TestReadOnly(t *testing.T) {
	files := vfs.NewMem()
	s := open(t, files)
	root := commitPages(t, s, "first", 1)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	orphan, err := files.Create(fmt.Sprintf("store/%s999999%s", packPrefix, packSuffix), vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	defer orphan.Close()
	readOnly := errorfs.Wrap(files, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsWrite && op.Kind != errorfs.OpFileClose {
			t.Errorf("a read-only store wrote: %+v", op)
			return syscall.EROFS
		}
		return nil
	}))
	if s, err = Open(Config{Dir: "store", Files: readOnly, ReadOnly: true}); err != nil {
		t.Fatal(err)
	}
	if labels, err := s.Labels(); err != nil || len(labels) != 1 {
		t.Errorf("labels: %v, %v", labels, err)
	}
	if err := image.Copy(image.NewMemStore(), s, root); err != nil {
		t.Error(err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}

// Other Unix users can read neither a new store nor one that an older program created.
func TestFilesArePrivate(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "snapshots")
	for round := range 2 {
		s, err := Open(Config{Dir: dir})
		if err != nil {
			t.Fatal(err)
		}
		commitPages(t, s, fmt.Sprint("label", round), 100*round)
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		err = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			info, err := e.Info()
			if err != nil {
				return err
			}
			if info.Mode().Perm()&0o077 != 0 {
				t.Errorf("round %d: %s has mode %v", round, path, info.Mode())
			}
			return os.Chmod(path, info.Mode().Perm()|0o044)
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// A removed label stays removed after a clean shutdown. Otherwise a rescue would take it for the newest snapshot.
func TestCloseKeepsRemovals(t *testing.T) {
	files := vfs.NewMem()
	s, err := Open(Config{Dir: "store", Files: files})
	if err != nil {
		t.Fatal(err)
	}
	commitPages(t, s, "first", 1)
	commitPages(t, s, "second", 1)
	if _, err := s.Remove("second"); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if s, err = Open(Config{Dir: "store", Files: files, ReadOnly: true}); err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if labels, err := s.Labels(); err != nil || len(labels) != 1 {
		t.Errorf("%d labels: %v", len(labels), err)
	}
}
