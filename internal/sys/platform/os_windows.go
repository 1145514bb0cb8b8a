package platform

import (
	"errors"
	"time"

	"golang.org/x/sys/windows"
)

// Uptime returns the time since the machine started, including the time for which it was suspended. It advances in steps of about 16 ms.
func Uptime() time.Duration { return windows.DurationSinceBoot() }

// CanWriteNow reports whether WriteNow is implemented. Go's sockets on Windows use overlapped I/O, which has no such write.
const CanWriteNow = false

// WriteNow writes nothing.
func WriteNow(uintptr, []byte) int { return 0 }

// Unread is not implemented.
func Unread(uintptr) (int, error) { return 0, errors.ErrUnsupported }
