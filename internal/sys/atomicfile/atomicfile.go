package atomicfile

import (
	"cmp"
	"errors"
	"io"
	"os"
	"path/filepath"
)

// File is an open temporary file.
type File interface {
	io.WriteCloser
	Sync() error
}

// Options selects the file system, and the optional steps.
type Options struct {
	Rename   func(from, to string) error // nil means os.Rename
	Remove   func(temp string) error     // cleans up after a failure; nil leaves the temporary file
	SyncDir  func(dir string) error      // makes the rename durable; with nil, a power failure may undo it
	NoSync   bool                        // do not sync the file; a power failure may then leave it incomplete
	KeepOpen bool                        // leave the file open after a success
}

// Replace calls write to fill f, which the caller has created under the name temp, and renames it to path. It closes f, unless it
// succeeds and o.KeepOpen is set. It returns the first error as it is. After an error from SyncDir, path has been replaced, but
// perhaps not durably.
func Replace(path, temp string, f File, o Options, write func(io.Writer) error) (err error) {
	if o.Rename == nil {
		o.Rename = os.Rename
	}
	var closed, renamed bool
	// On return, close f if that is still due, and remove it unless it has been renamed. This is deferred because write may
	// panic.
	defer func() {
		keepOpen := renamed && err == nil // this matters only with o.KeepOpen; otherwise a success has closed f already
		if !closed && !keepOpen {
			_ = f.Close()
		}
		if !renamed && o.Remove != nil {
			_ = o.Remove(temp)
		}
	}()

	err = write(f)
	if err == nil && !o.NoSync {
		err = f.Sync()
	}
	if !o.KeepOpen {
		err = cmp.Or(err, f.Close())
		closed = true
	}
	if err != nil {
		return err
	}

	if err := o.Rename(temp, path); err != nil {
		return err
	}
	renamed = true
	if o.SyncDir == nil {
		return nil
	}
	return o.SyncDir(filepath.Dir(path))
}

// WriteFile replaces path with data. It uses open, such as os.OpenFile, to create path+".tmp" with mode 0600, or to truncate it.
func WriteFile[F File](open func(string, int, os.FileMode) (F, error), path string, data []byte, o Options) error {
	f, err := open(path+".tmp", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	return Replace(path, path+".tmp", f, o, Bytes(data))
}

// Bytes returns a function for Replace that writes data.
func Bytes(data []byte) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	}
}

// SyncDir makes a directory's entries durable. It ignores the given errors from the sync, which some file systems do not support.
func SyncDir(dir string, ignore ...error) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	err = d.Sync()
	for _, ignored := range ignore {
		if errors.Is(err, ignored) {
			return nil
		}
	}
	return err
}
