package memory

import (
	"errors"
	"io"
	"syscall"

	"dmalloc/internal/server/web"
	"dmalloc/internal/sys/spool"
	"dmalloc/message"
)

// spoolBody receives a body of the given length into a temporary file, and verifies its checksums.
func spoolBody(c *web.Call, f *spool.File, length uint64) error {
	if err := f.Account.Check(int64(length)); err != nil {
		return spoolError(err)
	}

	body := c.Upload()
	var p []byte
	for done := uint64(0); done < length; done += uint64(len(p)) {
		n := int(min(message.MaxData, length-done))
		body.Resume() // the time for storing the previous piece does not count against the sender

		var err error
		if p, err = c.Receive(body, p, n); err != nil {
			return err
		}
		if len(p) < n {
			return web.BodyError(io.ErrUnexpectedEOF)
		}
		if _, err := f.Write(p); err != nil {
			return spoolError(err)
		}
	}
	return body.Verify()
}

// spoolError returns the response to a failure of the temporary file, before anything has been written.
func spoolError(err error) error {
	code := message.Unavailable
	full, overBudget := errors.AsType[*spool.FullError](err)
	switch {
	case overBudget && full.Busy:
		code = message.Busy
	case overBudget, errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		code = message.OutOfMemory
	}
	return message.Errorf(code, "this node cannot store the body until it has been checked: %v; nothing was changed; "+
		"try another node, or send at most %s in each request", err, message.SizeText(message.MaxAtomic))
}
