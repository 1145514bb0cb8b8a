package launcher

import (
	"context"
	"fmt"
	"math/rand/v2"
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
	defer l.preemptMonkey(ctx)()
	return l.fault(ctx, words, duration)
}

func (l *Launcher) fault(ctx context.Context, words string, duration time.Duration) (client.Fault, error) {
	l.mu.Lock()
	span := l.idLimit()
	l.mu.Unlock()
	f, err := faults.Parse(strings.Fields(words), span)
	if err != nil {
		return client.Fault{}, err
	}
	if duration < 0 {
		return client.Fault{}, message.Errorf(message.InvalidArgument, "invalid fault duration %s: expected a positive duration, such as 5s", duration)
	}
	if f.Kind == faults.DiskFull {
		if err := l.checkDamageAllowed("filling a disk"); err != nil {
			return client.Fault{}, err
		}
	}
	if f.Kind == faults.Lying && f.Lie != faults.Silent && !l.Settings().Signed {
		if err := l.checkDamageAllowed("making a node lie about unsigned registers"); err != nil {
			return client.Fault{}, err
		}
	}
	if f.Kind == faults.Hold && l.store.dir != "" && !l.cfg.Drills {
		return client.Fault{}, message.Errorf(message.Unsupported, "the cluster in %s is persistent, and a hold would block its clients' writes; to allow this, start the cluster with --drills or without --data", l.store.dir)
	}
	if err := f.CheckLinks(l.Directory().Links()); err != nil {
		return client.Fault{}, err
	}
	now := time.Now()
	if duration > 0 {
		f.Until = now.Add(duration)
	}
	l.mu.Lock()
	if err = l.errIfClosing(l.closing); err == nil {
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
	l.sendPeers()
	return health.FaultOf(f, now), l.awaitFaultAcks(ctx, version)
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
	if choice.ID != 0 && len(ended) == 0 {
		return nil, message.Errorf(message.InvalidArgument, "fault %d does not exist or has already ended; run `faults` to list the active faults", choice.ID)
	}
	l.sendPeers()
	now, all := time.Now(), []client.Fault{}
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
	now, all := time.Now(), []client.Fault{}
	for _, m := range l.nodes {
		state := ""
		switch {
		case m.state == Paused:
			state = "pause"
		case m.state == Dead && m.reason == reasonKilled:
			state = "kill"
		default:
			continue
		}
		all = append(all, client.Fault{Kind: state, Fault: state + " " + m.id.String(), LeftMS: health.LeftMS(m.restoreAt, now)})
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
	switch {
	case err != nil:
		return err
	case after <= 0:
		return message.Errorf(message.InvalidArgument, "cannot bring node %s back after %s: expected a positive duration, such as 5s", id, after)
	case m.selfStopping:
		m.returnDelay = after
		return nil
	case m.state != Paused && m.state != Dead || m.killing:
		return message.Errorf(message.AlreadyAlive, "node %s is %s; only a killed or paused node can be brought back", id, m.state)
	}
	m.restoreAt = time.Now().Add(after)
	l.wake()
	return l.errIfClosing(l.closing)
}

// restoreDueNodes starts to revive or resume the nodes whose scheduled time has come. l.mu is held.
func (l *Launcher) restoreDueNodes(now time.Time) {
	for _, m := range l.nodes {
		if m.restoreAt.IsZero() || m.restoreAt.After(now) || l.closing {
			continue
		}
		m.restoreAt = time.Time{}
		paused := m.state == Paused
		l.tasks.Go(func() { // ends when the node has caught up or cannot, or with the launcher
			bring := func() error { return l.Revive(l.stopping, m.id, false, nil) }
			if paused {
				bring = func() error { return l.Resume(l.stopping, m.id) }
			}
			if err := bring(); err != nil && l.stopping.Err() == nil && message.CodeOf(err) != message.AlreadyAlive {
				l.cfg.Notice(fmt.Sprintf("could not bring node %s back: %v", m.id, err))
			}
		})
	}
}

// nextExpiry returns when expire next has work to do, or false if nothing is scheduled. l.mu is held.
func (l *Launcher) nextExpiry() (time.Time, bool) {
	next, some := l.faults.Next()
	for _, m := range l.nodes {
		if !m.restoreAt.IsZero() && (!some || m.restoreAt.Before(next)) {
			next, some = m.restoreAt, true
		}
	}
	return next, some
}

// checkDamageAllowed returns an error if the cluster is persistent and was not started for drills (LAUNCHER9). action names the
// damaging action.
func (l *Launcher) checkDamageAllowed(action string) error {
	if l.store.dir == "" || l.cfg.Drills {
		return nil
	}
	return message.Errorf(message.Unsupported, "the cluster in %s is persistent, and %s could damage its data; to allow this, start the cluster with --drills or without --data", l.store.dir, action)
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
	err := l.await(short, func() (bool, error) {
		return !slices.ContainsFunc(l.nodes, func(m *member) bool { return m.state == Alive && !m.killing && m.faultVersion < version }), nil
	})
	if err != nil && short.Err() != nil {
		return ctx.Err()
	}
	return err
}

// expire ends timed faults, including timed kills and pauses, until the launcher closes.
func (l *Launcher) expire() {
	for {
		l.mu.Lock()
		next, some := l.nextExpiry()
		changed := l.changed
		l.mu.Unlock()
		timer := time.NewTimer(time.Until(next))
		due := timer.C
		if !some {
			due = nil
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

// Corrupt flips bits in the data files of a dead node. The same seed flips the same bits in the same files. If seed is 0, a
// random one is chosen.
func (l *Launcher) Corrupt(ctx context.Context, id message.NodeID, seed uint64) (message.Damage, error) {
	if err := l.checkDamageAllowed("corrupting files"); err != nil {
		return message.Damage{}, err
	}
	l.mu.Lock()
	m, err := l.member(id)
	if err == nil && (m.state != Dead || m.killing) {
		err = message.Errorf(message.AlreadyAlive, "node %s is %s and has its files open; run `kill %s` first", id, m.state, id)
	}
	l.mu.Unlock()
	if err != nil {
		return message.Damage{}, err
	}
	l.agentStartMu.Lock()
	a, err := l.ensureAgent(ctx, m.host)
	l.agentStartMu.Unlock()
	if err != nil {
		return message.Damage{}, err
	}
	if seed == 0 {
		seed = 1 + rand.Uint64N(1<<32) // short enough to retype
	}
	r, err := a.call(ctx, agentRequest{Do: opCorrupt, Node: id, Dir: m.dir, Seed: seed})
	if err != nil {
		return message.Damage{}, fmt.Errorf("corrupt the files of node %s: %w", id, err)
	}
	return message.Damage{Seed: seed, Flips: r.Flips}, nil
}
