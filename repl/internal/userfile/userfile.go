package userfile

import (
	"errors"
	"fmt"
	"io"
	"os"

	"dmalloc/message"
)

// Error returns the error for a failed operation on a file. doing is a verb, such as "read". The path in err is dropped, because
// it may be that of a temporary file.
func Error(doing, name string, err error) error {
	if p, ok := errors.AsType[*os.PathError](err); ok {
		err = p.Err
	} else if l, ok := errors.AsType[*os.LinkError](err); ok {
		err = l.Err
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

// InFile adds the name of a file to an error about its contents. The parser has already added line and column.
func InFile(name string, err error) error {
	if message.CodeOf(err) != message.InvalidArgument {
		return err
	}
	return fmt.Errorf("%s: %w", name, err)
}
