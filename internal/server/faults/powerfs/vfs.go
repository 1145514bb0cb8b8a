package powerfs

import (
	"os"

	"github.com/lni/vfs"
)

// FS is vfs.Default, the machine's files as Dragonboat uses them, with tracking. Its files are of type *File.
var FS vfs.FS = filesystem{vfs.Default}

type filesystem struct{ vfs.FS }

// opened converts the results of OpenFile, so that a failure gives a nil interface.
func opened(f *File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return f, nil
}

func (filesystem) Create(path string) (vfs.File, error) {
	return opened(OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o666))
}

func (filesystem) Open(path string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := Open(path)
	if err != nil {
		return nil, err
	}
	for _, o := range options {
		o.Apply(f)
	}
	return f, nil
}

func (filesystem) OpenDir(path string) (vfs.File, error) { return opened(Open(path)) }

func (filesystem) OpenForAppend(path string) (vfs.File, error) {
	return opened(OpenFile(path, os.O_RDWR|os.O_APPEND, 0))
}

func (filesystem) ReuseForWrite(from, to string) (vfs.File, error) {
	if err := Rename(from, to); err != nil {
		return nil, err
	}
	return opened(OpenFile(to, os.O_RDWR|os.O_CREATE, 0o666))
}

func (filesystem) MkdirAll(path string, perm os.FileMode) error { return MkdirAll(path, perm) }
func (filesystem) Rename(from, to string) error                 { return Rename(from, to) }
func (filesystem) Remove(path string) error                     { return Remove(path) }
func (filesystem) RemoveAll(path string) error                  { return RemoveAll(path) }
