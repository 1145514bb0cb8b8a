package disk

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"syscall"

	"dmalloc/message"
)

// DamageError reports that a file's contents differ from what was written. Its code is message.Corrupt.
type DamageError struct {
	File   string
	Offset int64
	Why    string
}

func (e *DamageError) Error() string {
	return fmt.Sprintf("data file %s is corrupt: at offset %d, %s. "+
		"The node does not serve its contents, which could be wrong or stale, and has left the files unchanged. "+
		"Run `revive ID --wipe` to start the node empty and let it catch up from the other nodes",
		e.File, e.Offset, e.Why)
}

// Unwrap returns an error with the code message.Corrupt.
func (e *DamageError) Unwrap() error {
	return &message.Error{Op: "disk", Code: message.Corrupt, Text: e.Why}
}

func damagef(file string, offset int64, format string, args ...any) error {
	return &DamageError{File: file, Offset: offset, Why: fmt.Sprintf(format, args...)}
}

// readError classifies a failed read. An I/O error, or a truncated or missing file, is damage. Anything else is Unavailable.
func readError(file string, offset int64, err error) error {
	var d *DamageError
	switch {
	case errors.As(err, &d):
		return err
	case errors.Is(err, syscall.EIO):
		return damagef(file, offset, "disk read error (%v)", err)
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return damagef(file, offset, "the file is truncated")
	case errors.Is(err, fs.ErrNotExist):
		return damagef(file, offset, "the file is missing")
	}

	text := fmt.Sprintf("cannot read data file %s; make it readable and restart the node", file)
	return &message.Error{Op: "disk", Code: message.Unavailable, Text: text, Err: err}
}

// openError is the error for a file operation that failed during Open.
func openError(code message.Code, err error, format string, args ...any) error {
	return &message.Error{Op: "disk.Open", Code: code, Text: fmt.Sprintf(format, args...), Err: err}
}

// isDiskFull reports whether a write failed only because the disk is full, or a quota or file size limit was reached.
func isDiskFull(err error) bool {
	if errors.As(err, new(syncError)) {
		return false // after a failed sync, the contents of the file are unknown, whatever the cause (DISK6)
	}
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || errors.Is(err, syscall.EFBIG)
}

// fullError is the error for a write that did not fit on the disk. No part of that write is stored.
func fullError(dir string, err error) error {
	text := fmt.Sprintf("the disk that holds %s is full; nothing was changed, and existing registers can still be read; "+
		"free some disk space and try again", dir)
	return &message.Error{Op: "disk.Put", Code: message.OutOfMemory, Text: text, Err: err}
}

// brokenError is the error for every request after a failed write or sync.
func brokenError(dir, doing string, err error) error {
	text := fmt.Sprintf("the disk that holds %s failed to %s; "+
		"its contents are now uncertain, so this node will not read or write registers until it restarts. "+
		"If the failure recurs, replace the disk and run `revive ID --wipe`", dir, doing)
	return &message.Error{Op: "disk", Code: message.Unavailable, Text: text, Err: err}
}

// closedError is the error for every request after Close.
func closedError(dir string) error {
	text := fmt.Sprintf("the register store in %s is closed because the node is stopping; use another replica", dir)
	return &message.Error{Op: "disk", Code: message.Unavailable, Text: text}
}
