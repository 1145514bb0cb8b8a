package launcher

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"dmalloc/message"
)

// Kill sends SIGKILL to a node, even a paused one, and waits until its process has exited. It refuses to kill the last running
// node.
func (l *Launcher) Kill(ctx context.Context, id message.NodeID) error {
	release := l.preemptMonkey(ctx) // the chaos monkey heals its own fault first, and injects none until release
	defer release()
	return l.kill(ctx, id)
}

// killable returns the node, or an error if it is already dead or is the last one running (LAUNCHER6). l.mu is held.
func (l *Launcher) killable(id message.NodeID) (*member, error) {
	m, err := l.member(id)
	switch {
	case err != nil:
	case m.state == Dead:
		err = message.Errorf(message.AlreadyDead, "node %s is already dead", id)
	case m.killing:
		err = message.Errorf(message.AlreadyDead, "node %s is already being killed", id)
	case l.living() == 1:
		err = message.Errorf(message.InvalidArgument, "node %s is the last running node; use `%s` to stop the cluster, "+
			"or `kill all --power --for DURATION` to take all nodes down for a while", id, l.stopCommand())
	}
	return m, err
}

// stopCommand returns the command with which the user stops the cluster. Config.Restart is set for a detached launcher, which
// has no shell in which to type exit.
func (l *Launcher) stopCommand() string {
	if l.cfg.Restart {
		return "dmalloc down"
	}
	return "exit"
}

// kill implements Kill. The chaos monkey calls it directly, so that it does not preempt itself.
func (l *Launcher) kill(ctx context.Context, id message.NodeID) error {
	l.mu.Lock()
	if l.cancelRestart(id) { // the node has crashed and was about to be restarted; now it stays dead
		l.mu.Unlock()
		return nil
	}
	m, err := l.killable(id)
	if err != nil {
		l.mu.Unlock()
		return err
	}
	m.killing = true // the report of the exit clears it, and treats the exit as expected
	run := m.run
	a := l.agents[m.host]
	l.mu.Unlock()

	if a != nil { // otherwise the host agent has just exited, and the node with it
		_, err = a.call(ctx, agentRequest{Do: opSignal, Node: id, Run: run, Signal: "KILL"})
		if code := message.CodeOf(err); code == message.AlreadyDead || code == message.Unavailable {
			err = nil // it has already exited
		}
	}
	if err == nil {
		err = l.await(ctx, func() (bool, error) {
			exited := m.run != run || m.state == Dead
			return exited, nil
		})
	}

	// After a failure, the node may still be running, so allow another kill.
	if err != nil {
		l.mu.Lock()
		if m.run == run {
			m.killing = false
		}
		l.mu.Unlock()
		return fmt.Errorf("kill node %s: %w", id, err)
	}
	return nil
}

// Pause stops a node's process with SIGSTOP.
func (l *Launcher) Pause(ctx context.Context, id message.NodeID) error {
	release := l.preemptMonkey(ctx)
	defer release()
	return l.pause(ctx, id)
}

// pause implements Pause. The chaos monkey calls it directly, so that it does not preempt itself.
func (l *Launcher) pause(ctx context.Context, id message.NodeID) error {
	return l.changeRunState(ctx, id, "STOP", Paused, func(m *member) error {
		switch m.state {
		case Paused:
			return message.Errorf(message.InvalidArgument, "node %s is already paused", id)
		case Starting:
			return message.Errorf(message.InvalidArgument, "node %s is still starting; wait until it is alive", id)
		}
		return nil
	})
}

// Resume continues a paused node with SIGCONT.
func (l *Launcher) Resume(ctx context.Context, id message.NodeID) error {
	return l.changeRunState(ctx, id, "CONT", Alive, func(m *member) error {
		if m.state != Paused {
			return message.Errorf(message.AlreadyAlive, "node %s is %s, not paused", id, m.state)
		}
		return nil
	})
}

// signalTimeout limits the wait for a host agent to pause or resume a node.
const signalTimeout = 30 * time.Second

// changeRunState sends a signal to a running or paused node and records its new state, unless check returns an error. check is
// called with l.mu held.
func (l *Launcher) changeRunState(
	ctx context.Context,
	id message.NodeID,
	signal, state string,
	check func(*member) error,
) error {
	l.mu.Lock()
	m, err := l.member(id)
	if err == nil && (m.state == Dead || m.killing) {
		err = message.Errorf(message.AlreadyDead, "node %s is dead; run `revive %s` to restart it", id, id)
	}
	if err == nil {
		err = check(m)
	}
	if err != nil {
		l.mu.Unlock()
		return err
	}
	a := l.agents[m.host]
	run := m.run
	l.mu.Unlock()
	if a == nil {
		return message.Errorf(message.AlreadyDead, "node %s has just died, because its host agent exited", id)
	}

	if err := ctx.Err(); err != nil {
		return err
	}
	// A signal cannot be recalled, so its effect must be recorded even if the caller gives up.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), signalTimeout)
	defer cancel()
	if _, err := a.call(ctx, agentRequest{Do: opSignal, Node: id, Run: run, Signal: signal}); err != nil {
		return fmt.Errorf("send SIG%s to node %s: %w", signal, id, err)
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if m.run != run || m.state == Dead {
		return message.Errorf(message.AlreadyDead, "node %s has just died", id)
	}
	m.state = state
	m.since = time.Now()
	m.restoreAt = time.Time{} // a change of state cancels the end of a timed kill or pause
	l.wake()
	return nil
}

// Revive restarts a dead node and waits until it has caught up. With wipe, the node's files are moved aside, and it returns as a
// new incarnation that copies all its data from other nodes. If ctx ends first, the node continues to start. progress may be nil.
//
// It reaches the host, claims the node, completes any wipe (prepareRevive), starts the process (relaunch), and waits. l.mu is not
// held between those steps, so the node may be killed or revived again meanwhile. Each start of a node is a run, and gets a new
// number in m.run. If that number has changed, another call has taken over the node, and this one must leave its state alone.
func (l *Launcher) Revive(ctx context.Context, id message.NodeID, wipe bool, progress func(string)) error {
	return l.reviveIf(ctx, id, wipe, progress, func() bool { return true })
}

// errUnwanted is the result of reviveIf for a node that is to stay dead after all.
var errUnwanted = errors.New("the node is to stay dead")

// reviveIf implements Revive. It calls wanted, with l.mu held, just before it claims the node.
func (l *Launcher) reviveIf(ctx context.Context, id message.NodeID, wipe bool, progress func(string), wanted func() bool) error {
	if progress == nil {
		progress = func(string) {}
	}

	// The node stays dead while the launcher waits for its host, which may be down.
	l.mu.Lock()
	m, err := l.revivable(id)
	l.mu.Unlock()
	if err == nil {
		err = l.reachHost(ctx, m.host)
	}
	if err == nil && wipe {
		err = l.checkWipe(ctx, id)
	}
	if err != nil {
		return err
	}

	// Claim the node, by making it Starting under a new run number.
	l.mu.Lock()
	_, err = l.revivable(id)
	if err == nil && !wanted() {
		err = errUnwanted
	}
	if err != nil {
		l.mu.Unlock()
		return err
	}

	m.beginRun()
	m.waiters++ // this call reports a failure of the node, so the user needs no separate notice
	run := m.run
	l.mu.Unlock()
	defer func() {
		l.mu.Lock()
		m.waiters--
		l.mu.Unlock()
	}()

	fresh, err := l.prepareRevive(ctx, m, wipe, progress)
	if err != nil {
		l.mu.Lock()
		if m.run == run && m.state != Dead {
			m.markDead(err.Error())
			l.wake()
		}
		if wipe && slices.Contains(l.state.Lost, id) { // Lost lists the nodes whose wipe has been saved but not completed
			err = fmt.Errorf("%w; the wipe has begun and cannot be undone, so the next `revive %s` will finish it", err, id)
		}
		l.mu.Unlock()
		return err
	}

	progress(fmt.Sprintf("node %s is starting", id))
	run, err = l.relaunch(ctx, m, run, fresh)
	if err != nil {
		return err
	}
	l.sendPeers() // the node waits for its peers, and the others need its address

	progress(fmt.Sprintf("node %s is catching up", id))
	caughtUp := func() bool { return m.state != Starting }
	if err := l.awaitStage(ctx, m, run, "catch up", caughtUp); err != nil {
		return err
	}
	if !fresh {
		return nil
	}
	return l.awaitCopies(ctx, id, progress) // a node without files must also fetch its data from the others
}

// revivable returns the node, or an error unless it is dead and may start. l.mu is held.
func (l *Launcher) revivable(id message.NodeID) (*member, error) {
	m, err := l.member(id)
	switch {
	case err != nil:
	case m.killing:
		err = message.Errorf(message.AlreadyAlive, "node %s is being killed; try again once it has exited", id)
	case m.state == Paused:
		err = message.Errorf(message.InvalidArgument, "node %s is paused, not dead; run `resume %s` to continue it", id, id)
	case m.state != Dead:
		err = message.Errorf(message.AlreadyAlive, "node %s is already %s", id, m.state)
	default:
		err = l.errIfClosing(l.closing)
	}
	return m, err
}

// prepareRevive registers a new incarnation in the directory if the node is being wiped or has lost its files. It then returns
// fresh = true: the node starts without files.
//
// A wipe has four steps, whose order LAUNCHER4 requires:
//
//  1. Save the next incarnation in cluster.json, and add the node to the list Lost.
//  2. Move the node's files aside.
//  3. Record the new incarnation in the directory.
//  4. Remove the node from Lost.
//
// If the node is still in Lost, the next revive repeats steps 2 to 4, even without wipe. Step 1 must come first. Otherwise, a
// launcher that died after moving the files could later start an empty node under the old incarnation, and that node could vote
// twice in a Raft term.
func (l *Launcher) prepareRevive(
	ctx context.Context,
	m *member,
	wipe bool,
	progress func(string),
) (fresh bool, err error) {
	l.mu.Lock()
	a, err := l.agentOf(m.host)
	l.mu.Unlock()
	if err != nil {
		return false, err
	}

	// Step 1. The directory may know a later incarnation than the launcher does, so the next one must exceed both.
	var recorded uint64
	if wipe {
		recorded = l.recordedIncarnation(ctx, m.id)
	}
	l.mu.Lock()
	lost := slices.Contains(l.state.Lost, m.id)
	if wipe {
		latest := max(*l.state.incarnation(m.id), recorded)
		*l.state.incarnation(m.id) = latest + 1
		l.state.forgetLoss(m.id) // so that the node is not listed twice
		l.state.Lost = append(l.state.Lost, m.id)
		lost = true
		err = l.save()
	}
	incarnation := *l.state.incarnation(m.id)
	l.mu.Unlock()
	if err != nil || !lost {
		return false, err
	}

	// Steps 2 and 3, for this wipe or an unfinished earlier one. The reply's Dir is where the files are now, if there were any.
	r, err := a.call(ctx, agentRequest{Do: opAside, Node: m.id, Dir: m.dir})
	if err != nil {
		return false, fmt.Errorf("move aside the old files of node %s: %w", m.id, err)
	}
	if r.Dir != "" {
		progress(fmt.Sprintf("moved the old files of node %s to %s", m.id, r.Dir))
	}

	if l.cfg.Retire != nil { // the hook that records the new incarnation in the directory
		if err := l.cfg.Retire(ctx, m.id, incarnation); err != nil {
			return false, fmt.Errorf("record in the directory that node %s lost its files: %w", m.id, err)
		}
	}

	// Step 4.
	l.mu.Lock()
	defer l.mu.Unlock()
	l.state.forgetLoss(m.id)
	return true, l.save()
}

// relaunch starts the node on its previous ports, or on free ports if those are now taken. fresh means that it starts without
// files. The second attempt is a new run, so relaunch returns the number of the run that it started last.
func (l *Launcher) relaunch(ctx context.Context, m *member, run uint64, fresh bool) (uint64, error) {
	l.mu.Lock()
	// m.listen and m.httpListen are the configured addresses, and m.address and m.http are the actual ones of the last run.
	listen := withPort(m.listen, m.address)
	httpListen := withPort(m.httpListen, m.http)
	expectFiles := l.state.formed(m.id) && !fresh // formed: the node has been ready once
	l.mu.Unlock()

	err := l.launchAndListen(ctx, m, run, listen, httpListen, expectFiles)
	if err == nil {
		return run, nil
	}

	// A node that reports an invalid argument before it listens has probably found a port taken.
	l.mu.Lock()
	failed := m.run == run && m.state == Dead && m.failure != nil
	couldNotListen := failed && !m.listening && message.CodeOf(m.failure) == message.InvalidArgument
	retry := couldNotListen && !l.closing
	if retry {
		m.beginRun()
		run = m.run
	}
	l.mu.Unlock()
	if !retry {
		return run, err
	}

	listen = withPort(listen, ":0")
	httpListen = withPort(httpListen, ":0")
	return run, l.launchAndListen(ctx, m, run, listen, httpListen, expectFiles)
}

// launchAndListen starts the process once and waits until it listens.
func (l *Launcher) launchAndListen(
	ctx context.Context,
	m *member,
	run uint64,
	listen, httpListen string,
	expectFiles bool,
) error {
	if err := l.launch(ctx, m, listen, httpListen, expectFiles); err != nil {
		return err
	}
	return l.awaitStage(ctx, m, run, "start", func() bool { return m.listening })
}

// awaitStage waits until reached returns true, and fails if the given run of the node ends first. reached is called with l.mu
// held. stageName names the stage in errors.
func (l *Launcher) awaitStage(ctx context.Context, m *member, run uint64, stageName string, reached func() bool) error {
	err := l.await(ctx, func() (bool, error) {
		switch {
		case m.run != run:
			return false, message.Errorf(message.AlreadyDead, "node %s was killed before it could %s", m.id, stageName)
		case m.state == Dead && m.failure != nil: // it has reported an error before it exited
			text := fmt.Sprintf("node %s did not %s: %s", m.id, stageName, m.reason)
			return false, &message.Error{Code: message.CodeOf(m.failure), Text: text}
		case m.state == Dead:
			return false, message.Errorf(message.Unavailable, "node %s did not %s: %s", m.id, stageName, m.reason)
		}
		return reached(), nil
	})

	callerGaveUp := err != nil && ctx.Err() != nil && err == ctx.Err()
	if callerGaveUp {
		return &message.Error{
			Code: contextCode(err),
			Text: fmt.Sprintf("node %s is still starting; run `nodes` to check its state", m.id),
			Err:  err,
		}
	}
	return err
}

// contextCode returns the error code for a context's error.
func contextCode(err error) message.Code {
	if errors.Is(err, context.Canceled) {
		return message.Canceled
	}
	return message.Timeout
}

// withPort returns address with the port of other. It returns address unchanged if either has no port.
func withPort(address, other string) string {
	host, _, hostErr := net.SplitHostPort(address)
	_, port, portErr := net.SplitHostPort(other)
	if hostErr != nil || portErr != nil {
		return address
	}
	return net.JoinHostPort(host, port)
}
