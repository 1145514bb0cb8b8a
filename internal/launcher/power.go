package launcher

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"dmalloc/message"
)

const (
	powerFailTimeout = 30 * time.Second // for a node to drop its unsynced data and exit
	defaultOutage    = time.Second      // until the nodes restart after FailPowerAll
)

// powerVictim is one run of a node that is about to lose power. Its member is already marked as being killed.
type powerVictim struct {
	*member
	victimRun uint64 // member.run differs from it once the node has been restarted
}

// FailPower simulates a power failure of one node, which loses its unsynced data. If machine is set, its mapd is killed too. A
// paused node is resumed first, because only its process knows what is unsynced. FailPower refuses the last running node.
func (l *Launcher) FailPower(ctx context.Context, id message.NodeID, machine bool) error {
	if machine {
		return l.withMachine(ctx, id, "KILL", l.failNodePower) // calls failNodePower, and then kills the node's mapd
	}
	return l.failNodePower(ctx, id)
}

// failNodePower is FailPower for the node's own process.
func (l *Launcher) failNodePower(ctx context.Context, id message.NodeID) error {
	release := l.preemptMonkey(ctx) // the chaos monkey heals its own fault first, and injects none until release
	defer release()

	l.mu.Lock()
	m, err := l.killable(id)
	if err != nil {
		l.mu.Unlock()
		return err
	}
	m.killing = true
	victim := powerVictim{member: m, victimRun: m.run}
	l.mu.Unlock()

	return l.cutPower(victim)
}

// FailPowerAll is FailPower for all running nodes at once. It restarts them after off, or after a second if off is 0. The
// restart is automatic because, with no node running, clients on other hosts could not reach the launcher to ask for it.
// FailPowerAll returns when the nodes have caught up. They restart even if ctx ends first.
func (l *Launcher) FailPowerAll(ctx context.Context, off time.Duration) error {
	off = cmp.Or(off, defaultOutage)
	release := l.preemptMonkey(ctx)
	defer release()

	l.mu.Lock()
	if err := l.errIfClosing(l.closing); err != nil {
		l.mu.Unlock()
		return err
	}
	var victims []powerVictim
	for _, m := range l.nodes {
		if m.state != Dead && !m.killing {
			m.killing = true
			victims = append(victims, powerVictim{member: m, victimRun: m.run})
		}
	}
	done := make(chan error, 1)
	l.tasks.Go(func() { done <- l.blackout(victims, off) }) // ends when the nodes are back or cannot start, or with the launcher
	l.mu.Unlock()

	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return &message.Error{
			Code: contextCode(ctx.Err()),
			Text: "the nodes lost power and are not back yet; they restart automatically (run `nodes` to check)",
			Err:  ctx.Err(),
		}
	}
}

// blackout cuts the power of all victims, waits for off, and revives them. It revives them concurrently, because no node can
// catch up until a majority is running.
func (l *Launcher) blackout(victims []powerVictim, off time.Duration) error {
	if len(victims) == 0 {
		return message.Errorf(message.AlreadyDead, "no node is running; start one with `revive`")
	}

	errs := make([]error, len(victims))
	each := func(do func(powerVictim) error) {
		var all sync.WaitGroup
		for i, v := range victims {
			all.Go(func() { errs[i] = errors.Join(errs[i], do(v)) })
		}
		all.Wait()
	}

	each(l.cutPower)
	select {
	case <-time.After(off):
	case <-l.stopping.Done():
	}
	each(func(v powerVictim) error {
		const wipe = false
		err := l.Revive(l.stopping, v.id, wipe, nil)
		if message.CodeOf(err) == message.AlreadyAlive {
			return nil // already revived by another caller
		}
		return err
	})

	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// cutPower tells a node to simulate a power failure, and waits until its process has exited. It does not use the caller's
// context: the request cannot be withdrawn, and a node whose disk hangs must still be killed.
func (l *Launcher) cutPower(v powerVictim) error {
	ctx, cancel := context.WithTimeout(l.stopping, powerFailTimeout)
	defer cancel()

	l.mu.Lock()
	if v.run == v.victimRun {
		v.powerFailed = true // for the event log
	}
	a := l.agents[v.host]
	if a != nil && !v.listening { // a node that is not listening yet has opened no file, so an ordinary kill has the same effect
		l.killLater(a, v.member)
	}
	l.mu.Unlock()

	if a != nil { // otherwise the host agent has just exited, and the node with it
		// On this line, the node drops its unsynced data and kills itself. opAnswer sends any line that must not be replaced.
		line := message.JSON(NodeInput{PowerFails: true})
		a.send(agentRequest{Do: opAnswer, Node: v.id, Run: v.victimRun, Line: string(line)})
		a.send(agentRequest{Do: opSignal, Node: v.id, Run: v.victimRun, Signal: "CONT"}) // in case it is paused
	}
	waitErr := l.await(ctx, func() (bool, error) {
		exited := v.run != v.victimRun || v.state == Dead
		return exited, nil
	})

	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case v.run != v.victimRun: // it has exited, and has already been restarted
		return nil
	case waitErr != nil && a != nil && !l.closing:
		l.killLater(a, v.member)
		return message.Errorf(message.Timeout, "node %s did not drop its unsynced data within %v, so it is being killed with SIGKILL instead", v.id, powerFailTimeout)
	case waitErr != nil:
		return waitErr
	case v.failure != nil: // the node has reported an error
		return fmt.Errorf("node %s exited with an error during the power failure: %w", v.id, v.failure)
	}
	return nil
}
