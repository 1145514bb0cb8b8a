package rpc

import (
	"context"
	"time"

	"dmalloc/message"
)

// MaxResendInterval caps the exponential backoff between copies of a request that has no reply yet.
const MaxResendInterval = 2 * time.Second

// Slack returns how much longer than usual a node may take to answer c, because c is far away or the cluster is slow.
// [Caller.Call] allows for that.
func Slack(c Caller) time.Duration {
	type withSlack interface {
		Slack(message.NodeID) time.Duration
	}
	if far, ok := c.(withSlack); ok {
		return far.Slack(message.NoNode) // for no particular node
	}
	return 0
}

// WithTimeout is context.WithTimeout for a limit that was chosen for a nearby cluster. It adds the [Slack] of c.
func WithTimeout(ctx context.Context, c Caller, limit time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, max(limit, limit+Slack(c))) // max guards against an overflow of the sum
}

// CallTwice sends a node the message that ask builds. If the node is silent, it sends a second one, because the first may have
// been lost with its connection. It returns a refusal as an error.
func CallTwice(ctx context.Context, c Caller, n message.NodeID, ask func() *message.Message) (*message.Message, error) {
	a, err := c.Call(ctx, n, ask(), StatusRetry)
	if err != nil && ctx.Err() == nil {
		a, err = c.Call(ctx, n, ask(), StatusTimeout)
	}
	if err == nil {
		err = a.Err()
	}
	return a, err
}

// FetchDirectory returns the directory of one node. It returns nil if the node does not answer, or has the same epoch as the
// cached directory, in which case its reply has no data.
func FetchDirectory(ctx context.Context, c Caller, n message.NodeID) *message.Directory {
	a, err := CallTwice(ctx, c, n, func() *message.Message {
		m := message.New(message.DIRECTORY)
		m.Epoch = c.Directory().Epoch
		return m
	})
	if err != nil || len(a.Data) == 0 {
		return nil
	}
	d, err := DecodeDirectory(a.Data)
	if err != nil {
		return nil
	}
	return d
}
