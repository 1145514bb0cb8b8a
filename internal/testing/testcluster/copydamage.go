package testcluster

import (
	"context"
	"log/slog"

	"dmalloc/internal/core/integrity"
	"dmalloc/message"
)

// copyDamageCheck is a node's log. It discards everything, but fails the test if the node has found damage in one of its caches,
// unless ExpectDamage has declared it. Such damage is only logged, and may come from code that changes shared memory.
type copyDamageCheck struct {
	c  *Cluster
	id message.NodeID
}

func (h copyDamageCheck) Enabled(_ context.Context, level slog.Level) bool {
	return level >= slog.LevelError
}
func (h copyDamageCheck) WithAttrs([]slog.Attr) slog.Handler { return h }
func (h copyDamageCheck) WithGroup(string) slog.Handler      { return h }

func (h copyDamageCheck) Handle(_ context.Context, r slog.Record) error {
	if _, declared := h.c.damaged.Load(h.id); declared || r.Message != integrity.DamagedCopy {
		return nil
	}
	var details []slog.Attr
	for a := range r.Attrs {
		details = append(details, a)
	}
	h.c.T.Errorf("node %s has found damage that the test did not inject: %v", h.id, details)
	return nil
}
