package logfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/lni/vfs"
)

// syncCountingFS counts the syncs of the files that it opens for writing, and skips them.
type syncCountingFS struct {
	vfs.FS
	syncs *int
}

type syncCountingFile struct {
	vfs.File
	syncs *int
}

func (f syncCountingFile) Sync() error { *f.syncs++; return nil }

func (f syncCountingFS) Create(path string) (vfs.File, error) {
	file, err := f.FS.Create(path)
	return syncCountingFile{file, f.syncs}, err
}

func (f syncCountingFS) OpenForAppend(path string) (vfs.File, error) {
	file, err := f.FS.OpenForAppend(path)
	return syncCountingFile{file, f.syncs}, err
}

// Dragonboat opens a snapshot that it receives again for each chunk.
func TestBulkFileIsSyncedInSteps(t *testing.T) {
	for name, want := range map[string]int{"bulk": 2, "other": 0} {
		syncs, dir := 0, t.TempDir()
		files := Wrap(syncCountingFS{vfs.Default, &syncs}, Options{Bulk: func(path string) bool { return filepath.Base(path) == "bulk" }})
		open := files.Create
		for range 9 {
			f, err := open(filepath.Join(dir, name))
			if err == nil {
				_, err = f.Write(make([]byte, bulkStep/4))
				err = errors.Join(err, f.Close())
			}
			if open = files.OpenForAppend; err != nil {
				t.Fatal(err)
			}
		}
		if syncs != want {
			t.Errorf("%s: %d syncs, want %d", name, syncs, want)
		}
		err := files.RemoveAll(dir)
		if _, gone := os.Stat(dir); err != nil || !errors.Is(gone, fs.ErrNotExist) {
			t.Errorf("%s: RemoveAll returned %v, and Stat %v", name, err, gone)
		}
	}
}
