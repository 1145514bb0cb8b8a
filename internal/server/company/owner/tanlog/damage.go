package tanlog

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"

	"dmalloc/message"
)

// DamageError reports that a data file differs from what was written. Its code is message.Corrupt.
type DamageError struct {
	File   string
	Offset int64
	Why    string
}

func (e *DamageError) Error() string {
	return fmt.Sprintf("data file %s is corrupt: at offset %d, %s. The node will not start from it, "+
		"because acknowledged writes could be silently lost; the files were left unchanged. "+
		"Run `revive ID --wipe` to start the node empty and resynchronize it from the other replicas", e.File, e.Offset, e.Why)
}

// Unwrap returns a *message.Error with the code Corrupt.
func (e *DamageError) Unwrap() error {
	return &message.Error{Op: "tanlog.Check", Code: message.Corrupt, Text: e.Why}
}

// corruption is damage found by code that does not know the file's name. fileError converts it to a DamageError.
type corruption struct {
	offset int64
	why    string
}

func (f *corruption) Error() string { return fmt.Sprintf("at offset %d, %s", f.offset, f.why) }

func corruptionf(offset int64, format string, args ...any) error {
	return &corruption{offset, fmt.Sprintf(format, args...)}
}

func damagef(file string, offset int64, format string, args ...any) error {
	return &DamageError{file, offset, fmt.Sprintf(format, args...)}
}

// fileError converts an error about a file into the error that Check returns. Corruption, an I/O error and a missing file are
// damage; other errors are Unavailable.
func fileError(file string, err error) error {
	var f *corruption
	var d *DamageError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &d):
		return err
	case errors.As(err, &f):
		return &DamageError{file, f.offset, f.why}
	case errors.Is(err, syscall.EIO):
		return damagef(file, 0, "the disk reported a read error (%v)", err)
	case errors.Is(err, fs.ErrNotExist):
		return damagef(file, 0, "the file is missing")
	}
	return &message.Error{
		Op:   "tanlog.Check",
		Code: message.Unavailable,
		Text: fmt.Sprintf("cannot read data file %s (make it readable and restart the node)", file),
		Err:  err,
	}
}
