package admin

import (
	"context"

	"dmalloc/message"
)

// CheckUpgrade returns an Unsupported error if a running member does not support the latest format. It changes nothing.
func CheckUpgrade(ctx context.Context, ac AdminClient) error {
	m := message.New(message.FORMAT)
	m.Value = message.LatestFormat
	_, err := ac.rpc.Ask(ctx, 0, m) // of the directory's leader
	return err
}
