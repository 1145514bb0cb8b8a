package admin

import (
	"context"

	"dmalloc/client/internal/rpc"
	"dmalloc/internal/core/cluster/directory"
	"dmalloc/message"
)

// CheckUpgrade returns an Unsupported error if any member, running or not, may have a program that does not support the
// newest format. It changes nothing.
func CheckUpgrade(ctx context.Context, c rpc.Caller) error {
	m := message.New(message.FORMAT)
	m.Value = directory.Latest
	reply, err := c.Do(ctx, 0, m) // to the directory's leader
	if err != nil {
		return err
	}

	// The leader itself may run an older version. It then either does not know FORMAT, or approves the request and reports its
	// own, lower format in Value. Such a leader would log an UPGRADE that only the newer owners apply.
	unknownRequest := reply.Status == message.InvalidArgument
	olderFormat := reply.Status == message.Done && reply.Value < directory.Latest
	if unknownRequest || olderFormat {
		return message.Errorf(message.Unsupported,
			"cannot upgrade to format %d: node %s runs an older version of dmalloc; nothing was changed; "+
				"restart it with the new version, or remove it with `node remove`", m.Value, reply.Source)
	}
	return reply.Err()
}
