//go:build unix

package ctlsock

import (
	"context"
	"errors"
	"net"

	"dmalloc/message"
)

// RelaySparse passes a SPARSE request to the mapd at path, and returns the reply. It does not start mapd. Unlike Call, it sends
// the request only once, because a worker may have applied a write before it died.
func RelaySparse(ctx context.Context, path string, m *message.Message) (*message.Message, error) {
	if !lockHeld(path, runningLockOffset) {
		return nil, message.Errorf(message.Unavailable, "the node's mapd is not running; nothing was changed")
	}
	nc, err := new(net.Dialer).DialContext(ctx, "unix", path)
	if err != nil {
		return nil, message.Errorf(message.Unavailable, "the node cannot connect to its mapd: %v; nothing was changed", err)
	}
	defer nc.Close()

	mapping := m.Length
	offset := uint64(m.Address - message.SparseBase)
	args := [6]uint64{mapping, m.Token, m.Value, offset, m.Size, uint64(m.Caller)}
	c := &Conn{UnixConn: nc.(*net.UnixConn)}
	a, err := c.Ask(ctx, Message{Op: AccessSparse, Args: args, Data: m.Data})

	var refusal *message.Error
	switch {
	case errors.As(err, &refusal):
		return nil, err
	case err != nil && m.Value == message.SparseWrite:
		return nil, message.Errorf(message.Unavailable, "the node's mapd did not answer; the outcome is unknown")
	case err != nil:
		return nil, message.Errorf(message.Unavailable, "the node's mapd did not answer; nothing was changed")
	}

	reply := m.Answer(message.Done, "")
	reply.Size = a.Args[0]
	reply.Data = a.Data
	return reply, nil
}
