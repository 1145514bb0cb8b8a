package chunkstore

import (
	"io"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	privateFile = 0o600
	privateDir  = 0o700
)

// privateFS keeps other Unix users out of the files, which Pebble would create with mode 0666. A new file is
// protected by its directory until its own mode is set.
//
// Errors of chmod are ignored: some file systems have no modes, and their mount options decide who may read.
type privateFS struct{ vfs.FS }

func (s privateFS) Create(path string, category vfs.DiskWriteCategory) (vfs.File, error) {
	defer restrict(path)
	return s.FS.Create(path, category)
}

func (s privateFS) OpenReadWrite(
	path string,
	category vfs.DiskWriteCategory,
	options ...vfs.OpenOption,
) (vfs.File, error) {
	defer restrict(path)
	return s.FS.OpenReadWrite(path, category, options...)
}

func (s privateFS) Lock(path string) (io.Closer, error) {
	defer restrict(path)
	return s.FS.Lock(path)
}

// MkdirAll is called whenever Pebble opens a database for writing. It uses that occasion to restrict the existing files too,
// which an older release may have created with a wider mode.
func (s privateFS) MkdirAll(path string, _ os.FileMode) error {
	if err := s.FS.MkdirAll(path, privateDir); err != nil {
		return err
	}
	_ = os.Chmod(path, privateDir)
	entries, err := os.ReadDir(path)
	for _, e := range entries {
		if e.Type().IsRegular() {
			restrict(filepath.Join(path, e.Name()))
		}
	}
	return err
}

func (s privateFS) Unwrap() vfs.FS { return s.FS }

func restrict(path string) { _ = os.Chmod(path, privateFile) }
