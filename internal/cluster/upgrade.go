package cluster

import (
	"context"
	"fmt"
)

// Upgrade has the cluster keep the newest format, and returns it. cluster.json comes first: an older program must refuse the
// cluster before its log has anything that such a program does not know. If it is interrupted, ask again.
func (l *Launcher) Upgrade(ctx context.Context) (format int, err error) {
	directory, err := l.registry()
	if err != nil {
		return 0, err
	}
	if err := directory.CheckUpgrade(ctx); err != nil { // first, so that a refused upgrade changes nothing
		return 0, err
	}
	l.mu.Lock()
	if s := &l.kept.Settings; s.Version < DataVersion {
		before := l.kept
		if l.kept.Made == 0 {
			l.kept.Made = s.Version
		}
		s.Version = DataVersion
		if err = l.save(); err != nil {
			l.kept = before
		}
	}
	l.mu.Unlock()
	if err != nil {
		return 0, err
	}
	if format, err = directory.Raise(ctx); err != nil {
		return 0, fmt.Errorf("upgrade the data format: %w", err)
	}
	return format, nil
}
