package launcher

import (
	"context"
	"fmt"
	"slices"

	"dmalloc/message"
)

// Upgrade gives the cluster the latest data format, and returns that format. It fails if a running member lacks it.
func (l *Launcher) Upgrade(ctx context.Context) (format int, err error) {
	directory, err := l.registry() // a client of the directory
	if err != nil {
		return 0, err
	}
	format, err = directory.Raise(ctx)
	if err != nil {
		return 0, fmt.Errorf("upgrade the data format: %w", err)
	}
	return format, l.storeFormat(format)
}

// UpgradeOwnNodes raises the format of a cluster that has just started, if all its members are this launcher's. None of them can
// return with another program, so there is no reason to wait for the dead ones. If this fails, the directory's leader
// raises the format later.
func (l *Launcher) UpgradeOwnNodes(ctx context.Context) {
	l.mu.Lock()
	format := l.state.Settings.Version
	own := l.state.ids()
	l.mu.Unlock()
	directory, err := l.registry()
	if format == message.LatestFormat || err != nil {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, directoryTimeout)
	defer cancel()
	d, err := directory.Directory(ctx)
	joinedByItself := func(n message.Node) bool { return !slices.Contains(own, n.ID) }
	if err != nil || slices.ContainsFunc(d.Present(), joinedByItself) {
		return
	}
	if raised, err := l.Upgrade(ctx); err == nil {
		l.cfg.Notice(fmt.Sprintf("the cluster now has data format %d, which earlier releases of dmalloc cannot open", raised))
	}
}

// storeFormat raises the format in cluster.json, so that older releases refuse the cluster before they start a node.
func (l *Launcher) storeFormat(format int) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	before := l.state
	if !l.state.raiseFormat(format) {
		return nil
	}

	err := l.save()
	if err != nil {
		l.state = before
	}
	return err
}
