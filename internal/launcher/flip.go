package launcher

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"dmalloc/message"
)

// This file executes CORRUPT. The host agent damages the files of a dead node (corrupt.go). A running node damages its own
// memory, when a line on its standard input says so.

// flipTimeout is how long a running node has to report its flip.
const flipTimeout = 30 * time.Second

// Corrupt flips one bit in the memory of a running node, or several in the data files of a dead one. The same seed flips the same
// bits in the same data. If seed is 0, a random one is chosen.
func (l *Launcher) Corrupt(ctx context.Context, id message.NodeID, seed uint64) (message.Damage, error) {
	if err := l.checkDamageAllowed("corrupting a node"); err != nil {
		return message.Damage{}, err
	}
	release := l.preemptMonkey(ctx) // the chaos monkey heals its own fault first, and injects none until release
	defer release()

	l.mu.Lock()
	m, err := l.member(id)
	dead := err == nil && m.state == Dead && !m.killing
	l.mu.Unlock()
	if err != nil {
		return message.Damage{}, err
	}

	if seed == 0 {
		seed = 1 + rand.Uint64N(1<<32) // short enough to retype
	}
	damage := message.Damage{Seed: seed, Flips: []message.Flip{}}
	if dead {
		damage.Flips, err = l.corruptFiles(ctx, m, seed)
	} else {
		damage.Memory, err = l.corruptMemory(ctx, id, seed)
	}
	if err != nil {
		return message.Damage{}, err
	}
	return damage, nil
}

// corruptFiles has the host agent flip bits in the files of a dead node.
func (l *Launcher) corruptFiles(ctx context.Context, m *member, seed uint64) ([]message.Flip, error) {
	a, err := l.ensureAgent(ctx, m.host)
	if err != nil {
		return nil, err
	}

	r, err := a.call(ctx, agentRequest{Do: opCorrupt, Node: m.id, Dir: m.dir, Seed: seed})
	if err != nil {
		return nil, fmt.Errorf("corrupt the files of node %s: %w", m.id, err)
	}
	return r.Flips, nil
}

// corruptMemory has a running node flip a bit of its stored data, and waits for its report. The caller has checked that the
// cluster allows damage.
func (l *Launcher) corruptMemory(ctx context.Context, id message.NodeID, seed uint64) (*message.MemoryFlip, error) {
	l.mu.Lock()
	m, err := l.member(id)
	if err == nil {
		err = m.checkFlippable()
	}
	if err != nil {
		l.mu.Unlock()
		return nil, err
	}
	a, run := l.agents[m.host], m.run // a node that is alive has a host agent
	l.lastFlip++
	number := l.lastFlip
	l.flips[number] = nil
	l.mu.Unlock()
	defer func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.flips, number)
	}()

	line := message.JSON(NodeInput{Flip: &FlipOrder{Number: number, Seed: seed}})
	a.send(agentRequest{Do: opAnswer, Node: id, Run: run, Line: string(line)})

	ctx, cancel := context.WithTimeout(ctx, flipTimeout)
	defer cancel()
	var report *Event
	err = l.await(ctx, func() (bool, error) {
		report = l.flips[number]
		if report == nil && (m.run != run || m.state == Dead) {
			return false, message.Errorf(message.AlreadyDead, "node %s stopped before it reported a flipped bit; its files are unchanged", id)
		}
		return report != nil, nil
	})
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return nil, message.Errorf(message.Timeout, "node %s did not respond in time, and may still flip a bit; run `nodes` to check on it", id)
	case err != nil:
		return nil, err
	case report.Flip == nil:
		return nil, report.Err()
	}
	return report.Flip, nil
}

// checkFlippable returns an error unless the node runs, and has loaded its data. Launcher.mu is held.
func (m *member) checkFlippable() error {
	switch {
	case m.killing || m.selfStopping:
		return message.Errorf(message.AlreadyAlive, "node %s is being stopped; try again", m.id)
	case m.state == Dead:
		return message.Errorf(message.AlreadyDead, "node %s has just stopped; try again to corrupt its files", m.id)
	case m.state == Paused:
		return message.Errorf(message.AlreadyAlive,
			"node %s is paused; run `resume %s` first to corrupt its memory, or `kill %s` to corrupt its files", m.id, m.id, m.id)
	case m.state == Starting:
		return message.Errorf(message.AlreadyAlive,
			"node %s is starting; wait for it to corrupt its memory, or run `kill %s` first to corrupt its files", m.id, m.id)
	}
	return nil
}

// handleFlipped handles a node's report on a FlipOrder. It logs the flip even if the caller has stopped waiting. l.mu is held.
func (l *Launcher) handleFlipped(m *member, report *Event) {
	if report.Flip != nil {
		l.events.add(time.Now(), message.NodeCorrupted, m.id, report.Flip.Describe(m.id))
	}
	if _, awaited := l.flips[report.FlipNumber]; awaited {
		l.flips[report.FlipNumber] = report
	}
}
