package transport

import (
	"errors"
	"net"
	"os"
	"runtime"
	"slices"
	"sync/atomic"
	"time"
)

// writeChecks is how often a blocked write is tried again within Limits.WriteTimeout. A kernel wakes a blocked writer only once a
// large part of its buffer is free, which on a slow link can take longer than that timeout. A new write takes whatever is free.
const writeChecks = 4

// resumesWrites is whether a write can continue after its deadline. Windows cancels such a write, without telling how much it has
// sent.
const resumesWrites = runtime.GOOS != "windows"

// patientSocket is a socket whose writes fail only if the peer reads nothing at all for a while. It must be below TLS, because a
// TLS connection cannot continue after a write has timed out.
type patientSocket struct {
	net.Conn
	patience atomic.Int64 // a time.Duration; 0 during the handshake, whose deadline is final
}

// beginWrite sets the deadline for the next writes.
func (s *patientSocket) beginWrite() error {
	return s.SetWriteDeadline(time.Now().Add(time.Duration(s.patience.Load()) / writeChecks))
}

func (s *patientSocket) Write(b []byte) (written int, err error) {
	if !resumesWrites && s.patience.Load() != 0 {
		return s.writeInPieces(b)
	}

	for idleChecks := 0; ; {
		n, err := s.Conn.Write(b[written:])
		written += n
		if !errors.Is(err, os.ErrDeadlineExceeded) || s.patience.Load() == 0 {
			return written, err
		}

		idleChecks++
		if n > 0 {
			idleChecks = 0
		}
		if idleChecks == writeChecks {
			return written, err
		}
		if err := s.beginWrite(); err != nil {
			return written, err
		}
	}
}

// writeInPieces is Write without resumesWrites. The peer has the whole time to read each short piece.
func (s *patientSocket) writeInPieces(b []byte) (written int, err error) {
	for piece := range slices.Chunk(b, segmentSize) {
		if err := s.SetWriteDeadline(time.Now().Add(time.Duration(s.patience.Load()))); err != nil {
			return written, err
		}
		n, err := s.Conn.Write(piece)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// writeBuffers is Write for several buffers, which it sends with one system call if the socket accepts them in time.
func (s *patientSocket) writeBuffers(out *net.Buffers) error {
	if resumesWrites {
		_, err := out.WriteTo(s.Conn) // removes what it has written from out
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return err
		}
	}
	_, err := out.WriteTo(s)
	return err
}

// socketOf returns the patientSocket through which a connection writes.
func socketOf(nc net.Conn) *patientSocket {
	if secure, ok := nc.(tlsConn); ok {
		return secure.socket()
	}
	return &patientSocket{Conn: nc}
}
