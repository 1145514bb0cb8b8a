package platform

import "errors"

// CanWriteNow reports whether WriteNow is implemented. Go's sockets on Windows use overlapped I/O, which has no such write.
const CanWriteNow = false

// WriteNow writes nothing.
func WriteNow(uintptr, []byte) int { return 0 }

// Unread is not implemented.
func Unread(uintptr) (int, error) { return 0, errors.ErrUnsupported }
