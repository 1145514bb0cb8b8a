package client

import (
	"context"

	"dmalloc/internal/core/directory"
	"dmalloc/message"
)

// announceFormat adds the newest format that this program knows to the messages by which a node joins or starts.
func announceFormat(m *message.Message) {
	if m.Op == message.BOOT || m.Op == message.ADMIT {
		m.Value = directory.Latest
	}
}

// CheckUpgrade returns an error with the code Unsupported if the program of any member, running or not, may not know the
// newest format. It changes nothing.
func (f ForNodes) CheckUpgrade(ctx context.Context) error {
	m := message.New(message.FORMAT)
	m.Value = directory.Latest
	a, err := f.h.do(ctx, 0, m)
	if err != nil {
		return err
	}
	if a.Status == message.InvalidArgument { // it does not know FORMAT, and would not check UPGRADE either
		return message.Errorf(message.Unsupported, "cannot upgrade to format %d: node %s runs an older program; nothing was changed; start it with the new program, or use `node remove`",
			m.Value, a.Source)
	}
	return a.Err()
}
