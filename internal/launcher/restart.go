package launcher

import (
	"fmt"
	"time"

	"dmalloc/internal/core/backoff"
	"dmalloc/message"
)

const stableRun = time.Minute // after a node has been alive for this long, its restart backoff is reset

// restartBackoff is the wait before a crashed node is restarted.
var restartBackoff = backoff.Exponential{First: 250 * time.Millisecond, Max: 30 * time.Second}

// restarts is what the launcher tracks about a node in order to restart it after a crash (Config.Restart).
type restarts struct {
	killed   bool          // a command killed its last run
	handled  uint64        // the last run whose end has been dealt with
	due      time.Time     // of the next restart, until the node starts; zero if none is planned
	delay    time.Duration // before the last restart
	reviving bool          // a restart is under way
}

// supervise restarts nodes that crash, until the launcher closes.
func (l *Launcher) supervise() {
	for {
		l.mu.Lock()
		next, notices := l.startDueRestarts()
		changed := l.changed // closed at the next change of a node's state
		l.mu.Unlock()
		for _, text := range notices {
			l.cfg.Notice(text)
		}

		var due <-chan time.Time
		if !next.IsZero() {
			due = time.After(time.Until(next))
		}
		select {
		case <-changed:
		case <-due:
		case <-l.stopping.Done():
			return
		}
	}
}

// startDueRestarts plans the restarts of nodes that have died, and starts those that are due. It returns when the next one is due,
// or the zero time, and the notices for the user. l.mu is held.
func (l *Launcher) startDueRestarts() (next time.Time, notices []string) {
	for _, m := range l.nodes {
		if m.state != Dead || m.restarts.reviving || l.closing {
			continue
		}
		if text := m.planRestart(); text != "" {
			notices = append(notices, text)
		}

		switch due := m.restarts.due; {
		case due.IsZero(): // it stays dead
		case !due.After(time.Now()):
			m.restarts.reviving = true
			l.tasks.Go(func() { l.restart(m) }) // ends when the node has caught up or cannot, or with the launcher
		case next.IsZero() || due.Before(next):
			next = due
		}
	}
	return next, notices
}

// planRestart decides once for each run of a dead node whether and when to restart it, with exponential backoff. It returns a
// notice or "". Launcher.mu is held.
func (m *member) planRestart() string {
	r := &m.restarts
	if r.handled == m.run {
		return ""
	}
	r.handled = m.run
	switch {
	case r.killed: // a user wants it dead
		return ""
	case message.CodeOf(m.failure) == message.Corrupt: // a restart cannot repair its files
		return fmt.Sprintf("node %s will not be restarted: %s", m.id, m.reason)
	}

	r.postpone()
	return fmt.Sprintf("restarting node %s in %v", m.id, r.delay)
}

// postpone plans the next attempt.
func (r *restarts) postpone() {
	r.delay = restartBackoff.Next(r.delay) // markDead has reset the delay if the last run was stable
	r.due = time.Now().Add(r.delay)
}

// restart revives a crashed node, and tells the user the outcome.
func (l *Launcher) restart(m *member) {
	// Reaching the host may take long, and a user may kill the node meanwhile.
	stillDue := func() bool { return !m.restarts.due.IsZero() }
	const wipe = false
	err := l.reviveIf(l.stopping, m.id, wipe, nil, stillDue)
	switch code := message.CodeOf(err); {
	case err == errUnwanted:
	case err == nil:
		l.cfg.Notice(fmt.Sprintf("node %s was restarted and has caught up", m.id))
	case l.stopping.Err() == nil && code != message.AlreadyAlive: // AlreadyAlive: a user has revived it
		l.cfg.Notice(fmt.Sprintf("cannot restart node %s: %v", m.id, err))
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	m.restarts.reviving = false
	if stillDue() { // no run has begun
		m.restarts.postpone()
	}
	l.wake() // so that supervise plans another restart if the node is dead again
}

// cancelRestart makes a crashed node stay dead, and reports whether a restart was planned. l.mu is held.
func (l *Launcher) cancelRestart(id message.NodeID) bool {
	m := l.find(id)
	if m == nil || m.state != Dead || m.restarts.due.IsZero() {
		return false
	}
	m.restarts.due = time.Time{}
	return true
}
