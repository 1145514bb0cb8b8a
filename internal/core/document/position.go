package document

import (
	"bytes"
	"unicode/utf8"

	"dmalloc/message"
)

// PositionError is an error at a known position in JSON text. Its code is InvalidArgument.
type PositionError struct {
	Offset       int    // in bytes from 0, after the text was converted to UTF-8 without a byte-order mark
	Line, Column int    // from 1, as editors count them
	Reason       string // the message without the position

	err *message.Error
}

func (e *PositionError) Error() string { return e.err.Error() }

// Unwrap returns the error as a *message.Error, whose text includes the position.
func (e *PositionError) Unwrap() error { return e.err }

// errorAt returns an error about the byte of b at offset.
func errorAt(b []byte, offset int, reason string) error {
	before := b[:min(max(offset, 0), len(b))]
	e := &PositionError{Offset: len(before), Reason: reason}
	e.Line = 1 + bytes.Count(before, []byte("\n"))
	e.Column = 1 + utf8.RuneCount(before[bytes.LastIndexByte(before, '\n')+1:])
	e.err = invalid("%s (line %d, column %d)", reason, e.Line, e.Column)
	return e
}
