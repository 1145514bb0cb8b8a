package testcluster

import (
	"context"
	"log/slog"
	"net"

	"dmalloc/internal/core/integrity"
	"dmalloc/internal/server/snapshots/chunkstore"
	"dmalloc/message"
)

// damageWatch is the log of a node. It discards everything, but fails the test if the node sets a store aside, or replaces a
// damaged cache, without [Cluster.ExpectDamage]. The repair would otherwise hide that a crash or a bug has made it look damaged.
type damageWatch struct {
	c  *Cluster
	id message.NodeID
}

func (w damageWatch) Enabled(_ context.Context, level slog.Level) bool {
	return level >= slog.LevelWarn
}
func (w damageWatch) WithAttrs([]slog.Attr) slog.Handler { return w }
func (w damageWatch) WithGroup(string) slog.Handler      { return w }

func (w damageWatch) Handle(_ context.Context, r slog.Record) error {
	isDamage := r.Message == chunkstore.SetAsideMessage || r.Message == integrity.DamagedCopy
	if _, declared := w.c.damaged.Load(w.id); declared || !isDamage {
		return nil
	}
	var details []slog.Attr
	for a := range r.Attrs {
		details = append(details, a)
	}
	w.c.T.Errorf("node %s has found damage that the test did not inject: %s: %v", w.id, r.Message, details)
	return nil
}

// TryRestart is like Restart, but returns the error with which the node refuses to start.
func (c *Cluster) TryRestart(id message.NodeID) error {
	c.T.Helper()
	host := c.Host(id)
	host.Boot()
	if err := c.startOn(id, Must[net.Listener](c.T)(host.Listen(nodePort))); err != nil {
		host.Kill() // closes its listeners, as the end of the process would
		return err
	}
	c.Announce()
	return nil
}
