package launcher

import (
	"context"
	"slices"
	"time"

	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// followInterval is how often the launcher polls for changes that were made without it. They are rare and not urgent.
const followInterval = 10 * time.Second

// follow applies the removals and upgrades that nodes have made without the launcher.
func (l *Launcher) follow() {
	for wait.Sleep(l.stopping, followInterval) {
		directory, err := l.registry() // a client of the directory; it is not available during startup
		if err != nil {
			continue
		}
		ctx, cancel := context.WithTimeout(l.stopping, directoryTimeout)
		d, err := directory.Directory(ctx)
		cancel()
		if err == nil {
			l.adopt(d)
		}
	}
}

// adopt saves the data format of d in cluster.json, and starts the removal of each of the launcher's nodes that d marks as
// leaving or removed. It ignores errors, because follow calls it again at the next poll.
func (l *Launcher) adopt(d *message.Directory) {
	_ = l.storeFormat(d.Format())
	states := l.States() // of the launcher's own nodes
	for _, n := range d.Nodes {
		departing := n.Leaving || n.Gone
		isThisNode := func(s State) bool { return s.ID == n.ID }
		if departing && slices.ContainsFunc(states, isThisNode) {
			_ = l.drainNode(n.ID, d) // in the background: waits until the node holds no data, then stops it and deletes its files
		}
	}
}
