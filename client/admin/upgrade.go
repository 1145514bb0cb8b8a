package admin

import (
	"context"

	"dmalloc/client/internal/rpc"
	"dmalloc/message"
)

// CheckUpgrade returns an Unsupported error if a running member does not support the latest format. It changes nothing.
func CheckUpgrade(ctx context.Context, c rpc.Caller) error {
	m := message.New(message.FORMAT)
	m.Value = message.LatestFormat
	_, err := rpc.Ask(ctx, c, 0, m) // of the directory's leader
	return err
}
