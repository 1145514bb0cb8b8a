package testcluster

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"

	"dmalloc/client"
	"dmalloc/internal/sys/wait"
)

// These are the beginnings of a restore's progress reports, which KillRestore accepts as steps.
const (
	// RestoreFrozen is reported when all companies are frozen, before the commit.
	RestoreFrozen = "saving the last changes"
	// RestoreCommitted is reported after the commit, before the registers are restored. It is omitted if the companies start at
	// once.
	RestoreCommitted = "loading the data"
)

// KillRestore restores a snapshot from a new host, and kills that host when the client reports the given step. It returns nil if
// it has killed the host, and otherwise the result of the restore.
func (c *Cluster) KillRestore(ctx context.Context, id, step string) error {
	host := c.Network.NewHost()
	conn, err := client.DialWith(ctx, c.Any().Status().Address, client.Options{Dial: host.Dial, Uptime: uptime})
	if err != nil {
		return err
	}
	defer conn.Close()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var killed atomic.Bool
	killAtStep := func(format string, args ...any) {
		if !strings.HasPrefix(fmt.Sprintf(format, args...), step) {
			return
		}
		already := killed.Swap(true)
		if !already {
			host.Kill()
			cancel()
		}
	}
	_, err = conn.Restore(wait.WithProgress(ctx, killAtStep), id)
	if killed.Load() {
		return nil
	}
	return err
}
