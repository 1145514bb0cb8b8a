package userfile

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"dmalloc/internal/sys/atomicfile"
	"dmalloc/message"
)

// PrivateMode is the mode of a file that other Unix users must not read.
const PrivateMode = 0o600

// Error returns the error for a failed operation on a file. doing is a verb, such as "read". The path in err is dropped, because
// it may be that of a temporary file.
func Error(doing, name string, err error) error {
	if p, ok := errors.AsType[*os.PathError](err); ok {
		err = p.Err
	}
	return message.Errorf(message.InvalidArgument, "cannot %s %s: %v", doing, message.Quote(name), err)
}

// Open opens a regular file for reading. It refuses directories, devices and pipes, which have no size. Opening a pipe could also
// block forever.
func Open(name string) (*os.File, error) {
	info, err := os.Stat(name)
	if err != nil {
		return nil, Error("read", name, err)
	}
	if err := checkRegular("read", name, info); err != nil {
		return nil, err
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, Error("read", name, err)
	}
	return f, nil
}

// Read reads a file of at most maxSize bytes. subject describes the contents in the error.
func Read(name, subject string, maxSize int64) ([]byte, error) {
	f, err := Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	data, err := io.ReadAll(io.LimitReader(f, maxSize+1)) // one more byte reveals a file that is too large, even if it is growing
	if err != nil {
		return nil, Error("read", name, err)
	}
	if int64(len(data)) > maxSize {
		limit := message.SizeText(uint64(maxSize))
		return nil, message.Errorf(message.InvalidArgument,
			"%s is larger than %s, the limit for %s; nothing was changed", message.Quote(name), limit, subject)
	}
	return data, nil
}

// OpenScript opens a file of commands, which may be a pipe.
func OpenScript(name string) (*os.File, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, Error("read", name, err)
	}
	if info, err := f.Stat(); err == nil && info.IsDir() {
		_ = f.Close()
		return nil, checkRegular("read", name, info)
	}
	return f, nil
}

func checkRegular(doing, name string, info os.FileInfo) error {
	switch {
	case info.IsDir():
		return message.Errorf(message.InvalidArgument, "cannot %s %s: it is a directory; name a file", doing, message.Quote(name))
	case !info.Mode().IsRegular():
		return message.Errorf(message.InvalidArgument, "cannot %s %s: it is not a regular file", doing, message.Quote(name))
	}
	return nil
}

// ReplaceWithMode replaces a file atomically (REPL5), by writing a temporary file in the same directory and renaming it. It follows
// symbolic links. mode applies to a new file. An existing file keeps its permissions, unless mode is PrivateMode.
func ReplaceWithMode(name string, mode os.FileMode, write func(*os.File) error) error {
	keepMode := false
	if info, err := os.Stat(name); err == nil {
		if err := checkRegular("write", name, info); err != nil {
			return err
		}
		if real, err := filepath.EvalSymlinks(name); err == nil {
			name = real
		}
		keepMode = mode != PrivateMode
		if keepMode {
			mode = info.Mode().Perm()
		}
	}

	f, err := createBeside(name, mode)
	if err != nil {
		return Error("write", name, err)
	}

	var writeErr error                                             // already worded for the user
	options := atomicfile.Options{Remove: os.Remove, NoSync: true} // a caller that needs durability syncs the file in write
	err = atomicfile.Replace(name, f.Name(), f, options, func(io.Writer) error {
		if keepMode { // undo the umask
			if err := f.Chmod(mode); err != nil {
				return err
			}
		}
		writeErr = write(f)
		return writeErr
	})
	if err != nil && writeErr == nil {
		return Error("write", name, err)
	}
	return err
}

// Write replaces a file atomically with data.
func Write(name string, data []byte) error {
	return ReplaceWithMode(name, 0o666, func(f *os.File) error {
		if _, err := f.Write(data); err != nil {
			return Error("write", name, err)
		}
		return nil
	})
}

// Replace replaces a file atomically with what write produces.
func Replace(name string, write func(io.Writer) error) error {
	return ReplaceWithMode(name, 0o666, func(f *os.File) error { return write(f) })
}

// ReplacePrivate is Replace for backups and diagnostic archives. Only the owner can read the file, whatever the mode of the file
// that it replaces, and it is synced before the rename.
func ReplacePrivate(name string, write func(io.Writer) error) error {
	return ReplaceWithMode(name, PrivateMode, func(f *os.File) error {
		if err := write(f); err != nil {
			return err
		}
		if err := f.Sync(); err != nil {
			return Error("write", name, err)
		}
		return nil
	})
}

// createBeside creates a hidden temporary file in the directory of name. The umask applies to mode. The temporary name includes at
// most 100 characters of the original one, to leave space for its suffix.
func createBeside(name string, mode os.FileMode) (*os.File, error) {
	const maxRetries = 100
	for i := 0; ; i++ {
		base := fmt.Sprintf(".%.100s.%d-%d.tmp", filepath.Base(name), os.Getpid(), i)
		beside := filepath.Join(filepath.Dir(name), base)
		f, err := os.OpenFile(beside, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
		if !errors.Is(err, os.ErrExist) || i == maxRetries {
			return f, err
		}
	}
}

// ReplaceSynced is Replace, and syncs the file before the rename.
func ReplaceSynced(name string, write func(io.Writer) error) error {
	return ReplaceWithMode(name, 0o666, func(f *os.File) error {
		err := write(f)
		if err == nil {
			err = f.Sync()
		}

		// An error about the temporary file is reported under the name that the user gave.
		if pathErr, ok := errors.AsType[*os.PathError](err); ok && pathErr.Path == f.Name() {
			return Error("write", name, err)
		}
		return err
	})
}

// InFile adds the name of a file to an error about its contents. The parser has already added line and column.
func InFile(name string, err error) error {
	if message.CodeOf(err) != message.InvalidArgument {
		return err
	}
	return fmt.Errorf("%s: %w", name, err)
}

// WriteSynced is Write, and syncs the file before the rename.
func WriteSynced(name string, text []byte) error {
	return ReplaceWithMode(name, 0o666, func(file *os.File) error {
		if _, err := file.Write(text); err != nil {
			return Error("write", name, err)
		}
		if err := file.Sync(); err != nil {
			return Error("write", name, err)
		}
		return nil
	})
}
