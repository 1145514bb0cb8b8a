package testcluster

import (
	"context"
	"log/slog"
	"net"

	"dmalloc/internal/server/snapshots/chunkstore"
	"dmalloc/message"
)

// setAsideWatch is the log of a node. It discards everything, but fails the test if the node sets a store aside without
// [Cluster.ExpectDamage]. The repair would otherwise hide that a crash or a bug has made a store look damaged.
type setAsideWatch struct {
	c  *Cluster
	id message.NodeID
}

func (w setAsideWatch) Enabled(_ context.Context, level slog.Level) bool {
	return level == slog.LevelWarn
}
func (w setAsideWatch) WithAttrs([]slog.Attr) slog.Handler { return w }
func (w setAsideWatch) WithGroup(string) slog.Handler      { return w }

func (w setAsideWatch) Handle(_ context.Context, r slog.Record) error {
	if _, declared := w.c.damaged.Load(w.id); declared || r.Message != chunkstore.SetAsideMessage {
		return nil
	}
	var details []slog.Attr
	for a := range r.Attrs {
		details = append(details, a)
	}
	w.c.T.Errorf("node %s has set aside a store that the test did not damage: %v", w.id, details)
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
