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
	if err := l.storeFormat(DataVersion); err != nil {
		return 0, err
	}
	if format, err = directory.Raise(ctx); err != nil {
		return 0, fmt.Errorf("upgrade the data format: %w", err)
	}
	return format, nil
}

// storeFormat raises the format in cluster.json.
func (l *Launcher) storeFormat(format int) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	before := l.state
	if before.Settings.Version >= format {
		return nil
	}
	l.state.Made, l.state.Settings.Version = before.initialSettings().Version, format
	err := l.save()
	if err != nil {
		l.state = before
	}
	return err
}
