package client

import (
	"context"
	"sync/atomic"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	// selfRaisingFormat is the first format whose programs raise an older cluster's format as soon as they have started.
	selfRaisingFormat = 10
	raisePoll         = 50 * time.Millisecond
)

// awaitFormat refuses a cluster whose data format is too old for this client, unless its nodes are raising the format. It then
// waits until they have done so. It sends nothing if the cached directory has a sufficient format.
func (h *Heap) awaitFormat(ctx context.Context) error {
	for h.RPC.Directory().Format() < message.PreviousFormat {
		staysOld := h.staysInOldFormat(ctx)
		format := h.RPC.CurrentDirectory(ctx).Format() // a node that has just started may have sent an old directory
		switch {
		case format >= message.PreviousFormat:
			return nil
		case staysOld && ctx.Err() == nil:
			return message.Errorf(message.Unsupported,
				"this version of dmalloc needs data format %d or later, but the cluster has format %d; "+
					"stop all of its nodes, and start them with this version; if they run the release of format %[1]d, `upgrade` in its shell is enough",
				message.PreviousFormat, format)
		case !wait.Sleep(ctx, raisePoll):
			return message.Errorf(message.Unavailable,
				"this version of dmalloc needs data format %d or later, and the cluster has not finished its upgrade from format %d; "+
					"start a majority of its nodes with this version, and try again",
				message.PreviousFormat, format)
		}
	}
	return nil
}

// staysInOldFormat reports whether some nodes answer, and none of them runs a program that raises the format by itself.
func (h *Heap) staysInOldFormat(ctx context.Context) bool {
	var answered, raising atomic.Bool
	_ = wait.Each(h.RPC.Directory().Present(), func(n message.Node) error { // a node that does not answer is ignored
		reply, err := h.RPC.Call(ctx, n.ID, message.New(message.FORMAT), rpc.StatusWait)
		if err != nil {
			return err
		}
		switch {
		case reply.Status == message.Done && reply.Value >= selfRaisingFormat:
			raising.Store(true)
		case reply.Status == message.Done, reply.Status == message.InvalidArgument: // the oldest releases do not know FORMAT
			answered.Store(true)
		}
		return nil
	})
	return answered.Load() && !raising.Load()
}
