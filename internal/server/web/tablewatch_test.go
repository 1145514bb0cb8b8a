package web

import (
	"context"

	"dmalloc/client"
	"dmalloc/message"
)

// WatchKeys refuses: the tests of streams of keys run on a cluster, in client/tables/integration.
func (*fakeKeys) WatchKeys(_ context.Context, table string, _ client.WatchOptions) (TableWatch, error) {
	return nil, message.Errorf(message.Missing, "table %s does not exist", table)
}
