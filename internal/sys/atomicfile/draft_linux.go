package atomicfile

import (
	"errors"
	"io/fs"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// newUnnamedDraft creates a file without a name in dir. It fails if the file system cannot do that, or /proc is not mounted.
func newUnnamedDraft(dir string, mode os.FileMode) (d *Draft, ok bool) {
	f, err := os.OpenFile(dir, os.O_WRONLY|unix.O_TMPFILE, mode)
	if err != nil {
		return nil, false
	}
	path := "/proc/self/fd/" + strconv.Itoa(int(f.Fd()))
	if _, err := os.Stat(path); err != nil {
		_ = f.Close()
		return nil, false
	}
	return &Draft{File: f, Path: path, unnamed: true}, true
}

// link gives an unnamed draft the name path.
func (d *Draft) link(path string) error {
	linkAs := func(name string) error {
		return unix.Linkat(unix.AT_FDCWD, d.Path, unix.AT_FDCWD, name, unix.AT_SYMLINK_FOLLOW)
	}
	if err := linkAs(path); !errors.Is(err, fs.ErrExist) {
		return err
	}

	// Only a rename can replace a file, so the complete draft has a hidden name between two system calls.
	hidden := hiddenName(path)
	if err := linkAs(hidden); err != nil {
		return err
	}
	if err := os.Rename(hidden, path); err != nil {
		_ = os.Remove(hidden)
		return err
	}
	return nil
}
