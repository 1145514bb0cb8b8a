package launcher

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

// faultAckTimeout is how long a command waits for the running nodes to acknowledge a change of the faults. A node that was
// stopped from outside the launcher cannot acknowledge, and applies the change when it continues.
const faultAckTimeout = 2 * time.Second

// Fault injects the fault that words describe, in the syntax of faults.Parse, and waits until the running nodes have applied it.
// The fault expires after duration, unless that is 0. Nodes that start later also receive it.
func (l *Launcher) Fault(ctx context.Context, words string, duration time.Duration) (client.Fault, error) {
	release := l.preemptMonkey(ctx) // the chaos monkey heals its own fault first, and injects none until release
	defer release()
	return l.fault(ctx, words, duration)
}

// fault implements Fault. The chaos monkey calls it directly, so that it does not preempt itself.
func (l *Launcher) fault(ctx context.Context, words string, duration time.Duration) (client.Fault, error) {
	l.mu.Lock()
	idLimit := l.idLimit() // the highest node ID plus one
	l.mu.Unlock()
	f, err := faults.Parse(strings.Fields(words), idLimit)
	if err != nil {
		return client.Fault{}, err
	}
	if duration < 0 {
		return client.Fault{}, message.Errorf(message.InvalidArgument, "invalid fault duration %s: expected a positive duration, such as 5s", duration)
	}

	// A persistent cluster accepts harmful faults only if it was started for drills.
	if f.Kind == faults.DiskFull {
		if err := l.checkDamageAllowed("filling a disk"); err != nil {
			return client.Fault{}, err
		}
	}
	falsifies := f.Kind == faults.Lying && f.Lie != faults.Silent // only signed registers survive false answers
	if falsifies && !l.Settings().Signed {
		if err := l.checkDamageAllowed("making a node lie about unsigned registers"); err != nil {
			return client.Fault{}, err
		}
	}
	if f.Kind == faults.Hold && l.isProtected() { // a hold stops one company's Raft timers and messages
		return client.Fault{}, message.Errorf(message.Unsupported,
			"the cluster in %s is persistent, and a hold would block its clients' writes; to allow this, start the cluster with --drills or without --data",
			l.store.dir)
	}

	if err := f.CheckLinks(l.Directory().Links()); err != nil { // with a topology, a fault can affect only links that exist
		return client.Fault{}, err
	}

	// Add the fault, which gives it its number, and tell the nodes. They acknowledge the version of the set of faults.
	now := time.Now()
	if duration > 0 {
		f.Until = now.Add(duration)
	}
	l.mu.Lock()
	err = l.errIfClosing(l.closing)
	if err == nil {
		f, err = l.faults.Add(f)
	}
	if err == nil {
		l.events.add(now, message.FaultBegan, message.NoNode, f.String())
	}
	version := l.bumpFaultVersion()
	l.mu.Unlock()
	if err != nil {
		return client.Fault{}, err
	}

	l.sendPeers()                                                 // a peer list also carries the node's faults
	return health.FaultOf(f, now), l.awaitFaultAcks(ctx, version) // FaultOf converts it to the form that clients display
}

// Heal ends the faults that words select, in the syntax of faults.ParseChoice. It waits until the running nodes have applied the
// change, and returns the faults that ended. Selecting a fault number that is not active is an error.
func (l *Launcher) Heal(ctx context.Context, words string) ([]client.Fault, error) {
	choice, err := faults.ParseChoice(strings.Fields(words))
	if err != nil {
		return nil, err
	}

	l.mu.Lock()
	ended := l.faults.Heal(choice)
	for _, f := range ended {
		l.events.add(time.Now(), message.FaultEnded, message.NoNode, f.String())
	}
	version := l.bumpFaultVersion()
	l.mu.Unlock()
	if choice.ID != 0 && len(ended) == 0 { // ID is set if words is the number of one fault
		return nil, message.Errorf(message.InvalidArgument, "fault %d does not exist or has already ended; run `faults` to list the active faults", choice.ID)
	}

	l.sendPeers() // a peer list also carries the node's faults
	now := time.Now()
	all := []client.Fault{}
	for _, f := range ended {
		all = append(all, health.FaultOf(f, now))
	}
	return all, l.awaitFaultAcks(ctx, version)
}

// Faults lists the active faults. Killed and paused nodes come first, in ID order and without a fault number. The other faults
// follow in the order of their injection.
func (l *Launcher) Faults(context.Context) ([]client.Fault, error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	now := time.Now()
	all := []client.Fault{}
	for _, m := range l.nodes {
		var kind string
		switch {
		case m.state == Paused:
			kind = "pause"
		case m.state == Dead && m.reason == reasonKilled: // by a command; a crash is not an injected fault
			kind = "kill"
		default:
			continue
		}
		all = append(all, client.Fault{
			Kind:   kind,
			Fault:  kind + " " + m.id.String(),
			LeftMS: health.LeftMS(m.restoreAt, now), // until it is revived or resumed, if that is scheduled
		})
	}

	for _, f := range l.faults.List() {
		all = append(all, health.FaultOf(f, now))
	}
	return all, nil
}

// Return schedules a dead or paused node to be revived or resumed after a delay. If the node changes state in the meantime, the
// schedule is canceled.
func (l *Launcher) Return(_ context.Context, id message.NodeID, after time.Duration) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	m, err := l.member(id)
	if err != nil {
		return err
	}
	stopped := m.state == Paused || m.state == Dead
	switch {
	case after <= 0:
		return message.Errorf(message.InvalidArgument, "cannot bring node %s back after %s: expected a positive duration, such as 5s", id, after)
	case m.selfStopping:
		// The node has itself forwarded the request to kill or pause it. That was acknowledged, but is not executed until the node
		// has passed on the reply. stopForwarder then calls Return again, with this delay.
		m.returnDelay = after
		return nil
	case !stopped || m.killing:
		return message.Errorf(message.AlreadyAlive, "node %s is %s; only a killed or paused node can be brought back", id, m.state)
	}

	m.restoreAt = time.Now().Add(after)
	l.wake() // the goroutine expire, below, acts on restoreAt
	return l.errIfClosing(l.closing)
}

// restoreDueNodes starts to revive or resume the nodes whose scheduled time has come. l.mu is held.
func (l *Launcher) restoreDueNodes(now time.Time) {
	for _, m := range l.nodes {
		due := !m.restoreAt.IsZero() && !m.restoreAt.After(now)
		if !due || l.closing {
			continue
		}
		m.restoreAt = time.Time{}
		paused := m.state == Paused
		l.tasks.Go(func() { l.restoreNode(m.id, paused) })
	}
}

// restoreNode resumes a paused node or revives a dead one, and tells the user if that fails. It returns when the node has caught
// up or cannot, or when the launcher closes.
func (l *Launcher) restoreNode(id message.NodeID, paused bool) {
	var err error
	if paused {
		err = l.Resume(l.stopping, id)
	} else {
		const wipe = false
		err = l.Revive(l.stopping, id, wipe, nil)
	}

	if err == nil || l.stopping.Err() != nil {
		return
	}
	if message.CodeOf(err) != message.AlreadyAlive { // otherwise someone else has brought it back
		l.cfg.Notice(fmt.Sprintf("could not bring node %s back: %v", id, err))
	}
}

// nextExpiry returns when expire next has work to do, or false if nothing is scheduled. l.mu is held.
func (l *Launcher) nextExpiry() (time.Time, bool) {
	next, scheduled := l.faults.Next() // when the next timed fault ends
	for _, m := range l.nodes {
		if m.restoreAt.IsZero() {
			continue
		}
		if !scheduled || m.restoreAt.Before(next) {
			next = m.restoreAt
			scheduled = true
		}
	}
	return next, scheduled
}

// isProtected reports whether the cluster is persistent and was not started for drills (LAUNCHER9).
func (l *Launcher) isProtected() bool {
	return l.store.dir != "" && !l.cfg.Drills
}

// checkDamageAllowed returns an error if the cluster is protected from damage. action names the damaging action.
func (l *Launcher) checkDamageAllowed(action string) error {
	if !l.isProtected() {
		return nil
	}
	return message.Errorf(message.Unsupported,
		"the cluster in %s is persistent, and %s could damage its data; to allow this, start the cluster with --drills or without --data",
		l.store.dir, action)
}

// bumpFaultVersion records a change of the faults, wakes expire, and returns the new version. l.mu is held.
func (l *Launcher) bumpFaultVersion() uint64 {
	l.faultVersion++
	l.wake()
	return l.faultVersion
}

// awaitFaultAcks waits until the running nodes have applied the given version of the faults. Reaching faultAckTimeout is not an
// error.
func (l *Launcher) awaitFaultAcks(ctx context.Context, version uint64) error {
	short, cancel := context.WithTimeout(ctx, faultAckTimeout)
	defer cancel()

	hasNotAcked := func(m *member) bool {
		running := m.state == Alive && !m.killing
		return running && m.faultVersion < version
	}
	err := l.await(short, func() (bool, error) {
		return !slices.ContainsFunc(l.nodes, hasNotAcked), nil
	})
	if err != nil && short.Err() != nil {
		return ctx.Err() // nil if only faultAckTimeout has passed
	}
	return err
}

// expire ends timed faults, including timed kills and pauses, until the launcher closes.
func (l *Launcher) expire() {
	for {
		l.mu.Lock()
		next, scheduled := l.nextExpiry()
		changed := l.changed // the next call of wake closes it
		l.mu.Unlock()

		timer := time.NewTimer(time.Until(next))
		due := timer.C
		if !scheduled {
			due = nil // wait only for a change
		}
		select {
		case <-l.stopping.Done():
			timer.Stop()
			return
		case <-changed:
			timer.Stop()
			continue
		case <-due:
		}

		l.mu.Lock()
		now := time.Now()
		l.restoreDueNodes(now)
		ended := l.faults.Expire(now)
		for _, f := range ended {
			l.events.add(f.Until, message.FaultEnded, message.NoNode, f.String())
		}
		if len(ended) > 0 {
			l.bumpFaultVersion()
		}
		l.mu.Unlock()

		if len(ended) > 0 {
			l.sendPeers()
		}
		for _, f := range ended {
			l.cfg.Notice(fmt.Sprintf("fault %d has ended: %s", f.ID, f))
		}
	}
}
