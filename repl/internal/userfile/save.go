package userfile

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"dmalloc/internal/sys/atomicfile"
	"dmalloc/message"
)

// Access says which Unix users may read a file.
type Access uint8

const (
	Stored Access = iota // it has stored data: a new file is private (USERFILE4), and an existing one keeps its permissions
	Secret               // it is private, whatever the permissions of the file that it replaces
	Public               // it has no stored data: the umask decides for a new file, and an existing one keeps its permissions
)

// Options describes a file to Save. The zero value suits a copy of stored data.
type Options struct {
	Access   Access
	Sync     bool      // the file survives a power failure once Save has returned
	Archive  bool      // the file is useless on a terminal, or with messages mixed into it
	Modified time.Time // the modification time that the file has from the moment it appears; zero means now
}

// Archive describes a backup or a diagnostic archive.
func Archive() Options { return Options{Access: Secret, Sync: true, Archive: true} }

// Save writes what write produces to the named file, following symbolic links. It replaces a regular file atomically, and appends
// to a stream. The writer that write gets is also an io.WriterAt, unless it is a stream. An error of write is returned as it is.
func Save(name string, o Options, write func(io.Writer) error) error {
	t, err := findTarget(name)
	switch {
	case err != nil:
		return err
	case t.isNull():
		return write(io.Discard)
	case t.isStream():
		return t.writeStream(o, write)
	}
	return t.replace(o, write)
}

// Check returns the error that Save would return for name before it writes anything. It is for a command that works for a long
// time before it saves.
func Check(name string) error {
	_, err := findTarget(name)
	return err
}

// Bytes returns a function for Save that writes data.
func Bytes(data []byte) func(io.Writer) error { return atomicfile.Bytes(data) }

// replace fills a draft, and then gives it the target's name.
func (t target) replace(o Options, write func(io.Writer) error) error {
	mode := os.FileMode(0o600)
	if o.Access == Public && t.old == nil {
		mode = 0o666
	}
	d, err := atomicfile.NewDraft(t.path, mode)
	if err != nil {
		return Error("write", t.name, err)
	}
	defer d.Close()

	if err := write(fileWriter{d.File, t.name}); err != nil {
		return err
	}
	if err := t.finish(d, o); err != nil {
		return Error("write", t.name, err)
	}
	return nil
}

// finish sets the attributes of a complete draft, and publishes it.
func (t target) finish(d *atomicfile.Draft, o Options) error {
	if t.old != nil && o.Access != Secret {
		inheritPermissions(d.File, t.old)
	}
	if !o.Modified.IsZero() {
		_ = os.Chtimes(d.Path, time.Time{}, o.Modified) // some file systems refuse, which is no reason to lose the file
	}
	if !o.Sync {
		return d.Publish(t.path)
	}

	if err := d.File.Sync(); err != nil {
		return err
	}
	if err := d.Publish(t.path); err != nil {
		return err
	}
	err := atomicfile.SyncDir(filepath.Dir(t.path), syscall.EINVAL, errors.ErrUnsupported)
	if errors.Is(err, fs.ErrPermission) { // a directory that may be written but not read cannot be synced
		return nil
	}
	return err
}

// inheritPermissions gives f the owner, group and mode of the file that it replaces, as far as this user and the file system allow.
func inheritPermissions(f *os.File, old fs.FileInfo) {
	mode := old.Mode().Perm()
	ids := old.Sys().(*syscall.Stat_t)
	if f.Chown(-1, int(ids.Gid)) != nil {
		mode &^= 0o070 // those permissions were meant for another group
	}
	_ = f.Chmod(mode)
	_ = f.Chown(int(ids.Uid), -1) // only root may give a file away
}

// fileWriter reports the errors of a file under the name that the user gave.
type fileWriter struct {
	file *os.File
	name string
}

func (w fileWriter) Write(p []byte) (int, error) { return w.explain(w.file.Write(p)) }

func (w fileWriter) WriteAt(p []byte, at int64) (int, error) { return w.explain(w.file.WriteAt(p, at)) }

func (w fileWriter) explain(n int, err error) (int, error) {
	if err != nil {
		return n, Error("write", w.name, err)
	}
	return n, nil
}

func refuse(name, why string) error {
	return message.Errorf(message.InvalidArgument, "cannot write %s: %s", message.Quote(name), why)
}
