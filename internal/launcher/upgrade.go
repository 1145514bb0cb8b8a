package launcher

import (
	"context"
	"fmt"
)

// Upgrade switches the cluster to the newest data format, and returns that format. It updates cluster.json first, so that older
// binaries refuse the cluster before its log contains anything that they do not understand. An interrupted upgrade can be
// retried.
func (l *Launcher) Upgrade(ctx context.Context) (format int, err error) {
	directory, err := l.registry() // a client of the directory
	if err != nil {
		return 0, err
	}
	if err := directory.CheckUpgrade(ctx); err != nil { // first, so that a refused upgrade changes nothing
		return 0, err
	}
	if err := l.storeFormat(DataVersion); err != nil {
		return 0, err
	}
	format, err = directory.Raise(ctx) // switches the running cluster to the new format
	if err != nil {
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

	l.state.Made = before.initialSettings().Version // remember the format at creation, which Settings.Version is about to lose
	l.state.Settings.Version = format
	err := l.save()
	if err != nil {
		l.state = before
	}
	return err
}
