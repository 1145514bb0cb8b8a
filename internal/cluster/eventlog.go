package cluster

import (
	"context"
	"slices"
	"strings"
	"time"

	"dmalloc/message"
)

const (
	maxLoggedEvents           = 256              // happenings; the oldest is forgotten for a new one
	maxEventWait              = 10 * time.Second // at most, for a new one
	maxAnnouncementsPerSecond = 10               // announcements in a second
)

// chronicle remembers what was done to the cluster, and what the launcher saw happen to the nodes. It begins anew with each
// launcher, also for a cluster that is kept. The launcher's mutex guards it.
type eventLog struct {
	open        bool // the cluster is up: how its nodes started is no news
	events      []message.Happening
	last        uint64                           // number given
	known       map[message.NodeID]observedState // what it has told of each node
	windowStart time.Time                        // the first announcement of this second
	windowCount int                              // of announcements in it
}

// seen is how a node was when the chronicle last looked.
type observedState struct {
	state       string
	incarnation uint64
	wasAlive    bool // it has taken part
}

func (c *eventLog) add(at time.Time, what message.Deed, node message.NodeID, text string) {
	c.last++
	text = strings.Join(strings.Fields(text), " ") // last words may be several lines
	if len(text) > message.MaxAnnounced {
		text = strings.ToValidUTF8(text[:message.MaxAnnounced-3], "") + "..."
	}
	h := message.Happening{Number: c.last, AtMS: at.UnixMilli(), What: what, Text: text}
	if node != message.NoNode {
		h.Node = &node
	}
	if n := len(c.events); n > 0 {
		h.AtMS = max(h.AtMS, c.events[n-1].AtMS) // what was noticed late keeps its place
	}
	if len(c.events) == maxLoggedEvents {
		c.events = slices.Delete(c.events, 0, 1)
	}
	c.events = append(c.events, h)
}

// openChronicle begins to write: the cluster is up.
func (l *Launcher) openEventLog() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.events.known = map[message.NodeID]observedState{}
	l.events.add(time.Now(), message.ClusterUp, message.NoNode, "")
	l.events.open = true
	for _, m := range l.nodes {
		l.events.known[m.id] = observedState{Alive, *l.state.incarnation(m.id), true}
	}
	l.wake()
}

// write puts down how the nodes have changed since the last time. l.mu is held.
func (l *Launcher) logStateChanges() {
	c := &l.events
	if !c.open || l.closing {
		return
	}
	for _, m := range l.nodes {
		was, now := c.known[m.id], observedState{m.state, *l.state.incarnation(m.id), m.state == Alive}
		now.wasAlive = now.wasAlive || was.wasAlive
		if now == was {
			continue
		}
		c.known[m.id] = now
		if now.state == was.state {
			continue
		}
		switch {
		case m.state == Dead && was.state == "": // it was not started yet
		case m.state == Dead && m.reason == reasonKilled && m.powerFailed:
			c.add(m.since, message.NodeKilled, m.id, "power failure")
		case m.state == Dead && m.reason == reasonKilled:
			c.add(m.since, message.NodeKilled, m.id, "")
		case m.state == Dead:
			c.add(m.since, message.NodeDied, m.id, m.reason)
		case m.state == Paused:
			c.add(m.since, message.NodePaused, m.id, "")
		case m.state == Alive && was.state == Paused:
			c.add(m.since, message.NodeGoesOn, m.id, "")
		case m.state == Alive && was.wasAlive:
			c.add(m.since, message.NodeIsBack, m.id, "")
		case m.state == Alive:
			c.add(m.since, message.NodeJoined, m.id, "")
		case was.wasAlive && now.incarnation > was.incarnation:
			c.add(m.since, message.NodeStarts, m.id, "with an empty disk")
		case was.wasAlive:
			c.add(m.since, message.NodeStarts, m.id, "")
		}
	}
}

// Chronicle says what has happened after the happening with a number, and waits for a while if that is nothing.
func (l *Launcher) Chronicle(ctx context.Context, after uint64, wait time.Duration) ([]message.Happening, error) {
	short, cancel := context.WithTimeout(ctx, min(wait, maxEventWait))
	defer cancel()
	var events []message.Happening
	err := l.await(short, func() (bool, error) {
		all := l.events.events
		if after > l.events.last {
			after = 0 // it knows what another launcher told
		}
		i := slices.IndexFunc(all, func(h message.Happening) bool { return h.Number > after })
		if i >= 0 {
			events = slices.Clone(all[i:])
		}
		return i >= 0, nil
	})
	if short.Err() != nil {
		err = ctx.Err() // nothing has happened
	}
	return events, err
}

// Announce puts a line of a drill into the chronicle.
func (l *Launcher) Announce(_ context.Context, text string) error {
	text = strings.TrimSpace(text)
	if text == "" || len(text) > message.MaxAnnounced {
		return message.Errorf(message.InvalidArgument, "an announcement must be 1 to %d bytes long, but this one is %d", message.MaxAnnounced, len(text))
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.errIfClosing(l.closing); err != nil {
		return err
	}
	now := time.Now()
	c := &l.events
	if now.Sub(c.windowStart) >= time.Second {
		c.windowStart, c.windowCount = now, 0
	}
	if c.windowCount++; c.windowCount > maxAnnouncementsPerSecond {
		return message.Errorf(message.Busy, "too many announcements: the limit is %d per second; try again", maxAnnouncementsPerSecond)
	}
	c.add(now, message.Announced, message.NoNode, text)
	l.wake()
	return nil
}
