package client

import (
	"context"

	"dmalloc/client/internal/rpc"
	"dmalloc/internal/core/directory"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file keeps old names working until their users have switched to package rpc.

const (
	statusWait  = rpc.StatusWait
	statusFirst = rpc.StatusRetry
	statusMost  = rpc.StatusTimeout
)

var token = wait.Signal

func (h *Heap) everyone(ctx context.Context, op message.Op, f func(message.NodeID, *message.Message)) {
	rpc.Broadcast(ctx, caller{h}, op, f)
}

func (h *Heap) status(ctx context.Context, n message.NodeID) message.NodeStatus {
	return rpc.NodeStatus(ctx, caller{h}, n)
}

func (h *Heap) theirDirectory(ctx context.Context, n message.NodeID) *message.Directory {
	return rpc.FetchDirectory(ctx, caller{h}, n)
}

func (c *Control) ask(ctx context.Context, _ *message.Message, format *int) (err error) {
	*format, err = c.Client.Upgrade(ctx)
	return err
}

func (h *Heap) owns(d *message.Directory, c message.CompanyID) bool {
	for _, o := range d.Company(c).Owners {
		if o.Node == h.cfg.Home {
			return true
		}
	}
	return false
}

// announceFormat adds the newest format that this program knows to the messages by which a node joins or starts.
func announceFormat(m *message.Message) {
	if m.Op == message.BOOT || m.Op == message.ADMIT {
		m.Value = directory.Latest
	}
}
