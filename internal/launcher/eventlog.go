package launcher

import (
	"context"
	"slices"
	"strings"
	"time"

	"dmalloc/message"
)

const (
	maxLoggedEvents           = 256              // older events are dropped
	maxEventWait              = 10 * time.Second // the longest that Chronicle waits for a new event
	maxAnnouncementsPerSecond = 10
)

// eventLog records the commands applied to the cluster and the state changes of its nodes. Clients read it with CHRONICLE. It is
// not saved, so it starts empty with each launcher, even for a persistent cluster. Launcher.mu guards it.
type eventLog struct {
	open        bool // startup is complete; state changes during startup are not logged
	events      []message.LauncherEvent
	last        uint64                           // the number of the latest event
	known       map[message.NodeID]observedState // each node's last observed state
	windowStart time.Time                        // the start of the one-second window that limits announcements
	windowCount int                              // announcements in that window
}

// observedState is a node's state when the event log last checked it.
type observedState struct {
	state       string
	incarnation uint64
	wasAlive    bool // it has been Alive at some point
}

// add appends an event, and drops the oldest one if the log is full. node is message.NoNode if the event concerns no node.
func (log *eventLog) add(at time.Time, kind message.LauncherEventKind, node message.NodeID, text string) {
	log.last++
	text = strings.Join(strings.Fields(text), " ") // a process's error output may have several lines
	if len(text) > message.MaxAnnounced {
		text = strings.ToValidUTF8(text[:message.MaxAnnounced-len("...")], "") + "..."
	}

	event := message.LauncherEvent{Number: log.last, AtMS: at.UnixMilli(), What: kind, Text: text}
	if node != message.NoNode {
		event.Node = &node
	}
	if n := len(log.events); n > 0 {
		event.AtMS = max(event.AtMS, log.events[n-1].AtMS) // keep the times in order if an event is noticed late
	}

	if len(log.events) == maxLoggedEvents {
		log.events = slices.Delete(log.events, 0, 1)
	}
	log.events = append(log.events, event)
}

// openEventLog starts logging, once the cluster is up.
func (l *Launcher) openEventLog() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.events.known = map[message.NodeID]observedState{}
	l.events.add(time.Now(), message.ClusterUp, message.NoNode, "")
	l.events.open = true
	for _, m := range l.nodes {
		// Assume that every node is alive, so that the first check logs those that did not start.
		l.events.known[m.id] = observedState{state: Alive, incarnation: *l.state.incarnation(m.id), wasAlive: true}
	}
	l.wake()
}

// logStateChanges logs the nodes' state changes since the previous call. wake calls it after every change. l.mu is held.
func (l *Launcher) logStateChanges() {
	log := &l.events
	if !log.open || l.closing {
		return
	}

	for _, m := range l.nodes {
		was := log.known[m.id]
		now := observedState{
			state:       m.state,
			incarnation: *l.state.incarnation(m.id),
			wasAlive:    m.state == Alive || was.wasAlive,
		}
		if now == was {
			continue
		}
		log.known[m.id] = now
		if now.state != was.state {
			log.addTransition(m, was, now)
		}
	}
}

// addTransition adds the event, if there is one, for a node whose state has changed from was to now. m.since is the time of the
// change, and m.reason says why a dead node has ended; it is reasonKilled if a command has killed it.
func (log *eventLog) addTransition(m *member, was, now observedState) {
	switch {
	case m.state == Dead && was.state == "": // a node that was just added, and has not been started yet
	case m.state == Dead && m.reason == reasonKilled && m.powerFailed:
		log.add(m.since, message.NodeKilled, m.id, "power failure")
	case m.state == Dead && m.reason == reasonKilled:
		log.add(m.since, message.NodeKilled, m.id, "")
	case m.state == Dead:
		log.add(m.since, message.NodeDied, m.id, m.reason)

	case m.state == Paused:
		log.add(m.since, message.NodePaused, m.id, "")

	case m.state == Alive && was.state == Paused:
		log.add(m.since, message.NodeResumed, m.id, "")
	case m.state == Alive && was.wasAlive:
		log.add(m.since, message.NodeCaughtUp, m.id, "")
	case m.state == Alive:
		log.add(m.since, message.NodeJoined, m.id, "")

	// In the remaining cases, the node is starting. Its first start is not logged; NodeJoined follows when it is ready.
	case was.wasAlive && now.incarnation > was.incarnation:
		log.add(m.since, message.NodeRestarted, m.id, "with an empty disk")
	case was.wasAlive:
		log.add(m.since, message.NodeRestarted, m.id, "")
	}
}

// Chronicle returns the events with numbers greater than after. If there are none, it waits for one for the given time, but no
// longer than maxEventWait.
func (l *Launcher) Chronicle(ctx context.Context, after uint64, wait time.Duration) ([]message.LauncherEvent, error) {
	short, cancel := context.WithTimeout(ctx, min(wait, maxEventWait))
	defer cancel()

	var events []message.LauncherEvent
	err := l.await(short, func() (bool, error) {
		all := l.events.events
		if after > l.events.last {
			after = 0 // the number came from an earlier launcher
		}
		i := slices.IndexFunc(all, func(e message.LauncherEvent) bool { return e.Number > after })
		if i >= 0 {
			events = slices.Clone(all[i:])
		}
		return i >= 0, nil
	})
	if short.Err() != nil {
		err = ctx.Err() // a wait that ends without events is not an error
	}
	return events, err
}

// Announce adds a line of text from a drill to the event log.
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
	log := &l.events
	if now.Sub(log.windowStart) >= time.Second {
		log.windowStart = now
		log.windowCount = 0
	}
	log.windowCount++
	if log.windowCount > maxAnnouncementsPerSecond {
		return message.Errorf(message.Busy, "too many announcements: the limit is %d per second; try again", maxAnnouncementsPerSecond)
	}

	log.add(now, message.Announced, message.NoNode, text)
	l.wake() // for the calls of Chronicle that are waiting
	return nil
}
