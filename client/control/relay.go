package control

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// This file delivers requests to the launcher through the nodes. The client does not know whether the cluster has a launcher, so
// it finds that out by making a pass over all nodes. A pass ends in one of three ways:
//
//   - A node returns the launcher's reply. That is the result.
//   - Every node replies Unsupported, so there is no launcher. The request fails, unless the nodes can execute it themselves
//     (changesDirectory, concernsFaults).
//   - Some node has failed in another way, so a launcher may exist. The client makes another pass, up to relayRounds, unless
//     the nodes may execute the request even then (changesDirectory).
//
// To have a node execute the request itself, the client sets the request's Length to message.WithoutLauncher, and starts over.
// Two other general fields matter here: Value is usually the node that a request concerns, and Size selects a variant of the
// operation.

// relay sends requests to the launcher through the nodes. Only nodes that the launcher started can forward them, and any
// node may be dead, paused or partitioned, so it tries one after another until the launcher replies.
type relay struct {
	nodes        *rpc.Client
	preferred    atomic.Uint32 // 1 + the node that relayed the last request; 0 means the user's node
	noLauncherAt atomic.Int64  // when all nodes last reported that they have no launcher, in Unix nanoseconds
}

const (
	relayRounds   = 3                      // passes over all nodes before a request fails
	relayBackoff  = 100 * time.Millisecond // delay after the first pass; it doubles with each pass
	probeInterval = 500 * time.Millisecond // between liveness probes of a node that is relaying a request
	noLauncherTTL = 5 * time.Second        // how long read-only requests trust the finding that there is no launcher
)

// call delivers m to the launcher or, if there is none, to a node that can act in its place.
func (r *relay) call(ctx context.Context, m *message.Message) (*message.Message, error) {
	lastFoundAbsent := time.Unix(0, r.noLauncherAt.Load())
	absent := time.Since(lastFoundAbsent) < noLauncherTTL                // all nodes have recently reported that there is no launcher
	if absent && (m.Op == message.STATUS || m.Op == message.CHRONICLE) { // only a launcher can answer these
		return nil, NoLauncher(m)
	}

	request := *m
	switch {
	case m.Op == message.STATUS:
		// A node would answer STATUS itself instead of relaying it. FAULTS with AllProcesses asks the launcher the same
		// question.
		request.Op = message.FAULTS
		request.Size = message.AllProcesses
	case m.Op == message.FAULTS && absent: // let the first node answer, which saves a pass over all nodes
		request.Length = message.WithoutLauncher
	}
	return r.tryNodes(ctx, &request)
}

// changesDirectory reports whether m only changes the directory. A node may execute such a request even if the cluster may have
// a launcher that cannot be reached, because the launcher then learns of the change from the directory.
func changesDirectory(m *message.Message) bool {
	return m.Op == message.NODEREMOVE || m.Op == message.RAISE
}

// concernsFaults reports whether m injects, heals or lists faults. Nodes execute such a request only once it is certain that
// there is no launcher.
func concernsFaults(m *message.Message) bool {
	listsFaults := m.Op == message.FAULTS && m.Size != message.AllProcesses
	return m.Op == message.FAULT || m.Op == message.HEAL || listsFaults
}

// tryNodes makes passes over the nodes, as the top of this file describes, until one has returned a final reply. It may set
// m.Length.
func (r *relay) tryNodes(ctx context.Context, m *message.Message) (*message.Message, error) {
	var (
		lastErr    error // from the last attempt that failed with anything but Unsupported
		unanswered error // from the last attempt that got no reply, but may have arrived
	)
	for round := range relayRounds {
		noLauncher := true // until a node fails with anything but Unsupported
		for _, n := range r.candidates(m) {
			reply, err := r.callThrough(ctx, n, m, round)
			if err == nil && isFinal(reply) {
				r.preferred.Store(uint32(n) + 1)
				return reply, nil
			}
			if ctx.Err() != nil {
				return nil, expiredError(ctx, m, lastErr)
			}

			// A node that has no launcher replies with Unsupported. Any other failure leaves open whether there is one.
			if err == nil {
				err = reply.Err()
			} else if mayHaveArrived(err) {
				unanswered = err
			}
			if message.CodeOf(err) != message.Unsupported {
				noLauncher = false
				lastErr = fmt.Errorf("node %s: %w", n, err)
			}
		}
		if noLauncher {
			r.noLauncherAt.Store(time.Now().UnixNano())
		}

		// No node has reached a launcher. Start over if a node may execute the request in its place, and has not been told so yet.
		nodeMayExecute := changesDirectory(m) || (noLauncher && concernsFaults(m))
		if nodeMayExecute && m.Length != message.WithoutLauncher {
			m.Length = message.WithoutLauncher
			return r.tryNodes(ctx, m)
		}
		if noLauncher {
			return nil, NoLauncher(m)
		}

		select {
		case <-time.After(relayBackoff << round):
		case <-ctx.Done():
			return nil, expiredError(ctx, m, lastErr)
		}
	}

	// All passes have failed. A request that got no reply may have been executed, which matters only if it changes something.
	readOnly := m.Op == message.FAULTS || m.Op == message.CHRONICLE
	if unanswered != nil && !readOnly {
		return nil, message.Errorf(message.Unavailable,
			"the request to %s got no reply, so the outcome is unknown (%v); run `nodes` or `faults` to check, "+
				"through another node if you use a port forward", describe(m), unanswered)
	}
	return nil, message.Errorf(message.Unavailable,
		"no node could execute or forward the request to %s (%v); run `nodes` to see which nodes are up, and try again",
		describe(m), lastErr)
}

// isFinal reports whether trying another node is pointless: the reply is the launcher's, or refuses the caller's role, as every
// node would.
func isFinal(reply *message.Message) bool {
	return reply.Value == message.FromLauncher || reply.Status == message.Forbidden
}

// mayHaveArrived reports whether a request that failed with err may have reached its node.
func mayHaveArrived(err error) bool {
	link, ok := errors.AsType[*transport.LinkError](err)
	return !ok || link.Sent
}

// NoLauncher returns the error for a request m in a cluster that has no launcher.
func NoLauncher(m *message.Message) error {
	return message.Errorf(message.Unsupported, "this cluster has no launcher, and only a launcher can %s%s", describe(m), alternative(m))
}

// alternative says what to do instead of a request that needs a launcher.
func alternative(m *message.Message) string {
	switch m.Op {
	case message.DIE:
		return "; stop the process on its host, for example with the service manager"
	case message.REVIVE:
		if m.Size == message.ReviveWipe {
			return "; on its host, empty the data directory and start `dmalloc node` again"
		}
		return "; start `dmalloc node` on its host again, with the same options"
	case message.PAUSE:
		return "; send SIGSTOP to the process on its host"
	case message.RESUME:
		return "; send SIGCONT to the process on its host"
	case message.NODEADD:
		return "; on the new host, run `dmalloc node` with --peers, or `dmalloc node --join HOST:PORT`"
	case message.MONKEY, message.CORRUPT:
		return "; use a test cluster from `dmalloc up`"
	}
	return ""
}

// describe returns the action of a request, for error texts.
func describe(m *message.Message) string {
	n := message.NodeID(m.Value).String() // in a request about one node, Value is that node
	switch m.Op {
	case message.DIE:
		if m.Value == message.AllNodes {
			return "kill all nodes"
		}
		return "kill node " + n
	case message.REVIVE:
		return "revive node " + n
	case message.PAUSE:
		return "pause node " + n
	case message.RESUME:
		return "resume node " + n
	case message.NODEADD:
		return "add a node"
	case message.NODEREMOVE:
		return "remove node " + n
	case message.RAISE:
		return "upgrade the data format"
	case message.FAULT:
		return "inject a fault"
	case message.HEAL:
		return "heal faults"
	case message.FAULTS:
		if m.Size != message.AllProcesses {
			return "list faults"
		}
	case message.CHRONICLE:
		return "list cluster events"
	case message.ANNOUNCE:
		return "record an announcement"
	case message.MONKEY:
		return "start, stop or show the monkey"
	case message.CORRUPT:
		return "corrupt node " + n
	}
	return "report the state of node processes" // STATUS, or FAULTS with AllProcesses
}

// expiredError returns the error for a request whose context has ended. Its outcome is unknown.
func expiredError(ctx context.Context, m *message.Message, last error) error {
	code := message.Canceled
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		code = message.Timeout
	}
	text := "there was no reply in time to the request to " + describe(m) + "; the outcome is unknown; run `nodes` or `faults` to check"
	if last != nil {
		text += fmt.Sprintf(" (%v)", last)
	}
	return &message.Error{Code: code, Text: text}
}

// candidates lists the nodes to try, starting with the one that relayed the last request. A node that the request kills,
// pauses or removes comes last, because it may be unable to return the reply.
func (r *relay) candidates(m *message.Message) []message.NodeID {
	first := r.nodes.Config.Home
	if best := r.preferred.Load(); best != 0 {
		first = message.NodeID(best - 1)
	}
	var all []message.NodeID
	for _, n := range r.nodes.Directory().From(first) {
		all = append(all, n.ID)
	}

	if m.Op == message.DIE || m.Op == message.PAUSE || m.Op == message.NODEREMOVE {
		if i := slices.Index(all, message.NodeID(m.Value)); i >= 0 {
			all = append(slices.Delete(all, i, i+1), message.NodeID(m.Value))
		}
	}
	return all
}

// callThrough relays m through one node. The launcher may take long, so it waits for as long as the node answers probes. The time
// for the node's first sign of life doubles with each round, that is, with each pass over the nodes.
func (r *relay) callThrough(ctx context.Context, to message.NodeID, m *message.Message, round int) (*message.Message, error) {
	type outcome struct {
		reply *message.Message
		err   error
	}
	request := *m
	request.Flags |= message.NeedCallback // asks the node for a sign of life as soon as it has the request

	alive := make(chan struct{}, 1)
	done := make(chan outcome, 1)
	onAlive := func() { wait.Signal(alive) }
	onReply := func(reply *message.Message, err error) {
		select {
		case done <- outcome{reply, err}:
		default: // another copy was answered first
		}
	}
	sink := transport.Funcs(onAlive, onReply)
	cancel := r.send(to, &request, sink)
	defer cancel()

	begin := time.Now()
	resendAfter := rpc.MaxResendInterval
	timer := time.NewTimer(r.nodes.NodeTimeout(to) << round)
	defer timer.Stop()
	accepted := false // the node has given a sign of life
	for {
		select {
		case o := <-done:
			return o.reply, o.err
		case <-alive:
			accepted = true
			timer.Reset(probeInterval)
		case <-timer.C:
			if !accepted {
				return nil, rpc.ErrSilent
			}
			if _, err := r.nodes.Call(ctx, to, message.New(message.TEST), probeInterval); err != nil {
				return nil, rpc.ErrSilent
			}
			if time.Since(begin) >= resendAfter { // the reply may be lost; the launcher deduplicates the copies
				resendAfter *= 2
				cancelCopy := r.send(to, &request, sink)
				defer cancelCopy()
			}
			timer.Reset(probeInterval)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// send sends m to a node once and returns immediately. s receives signs of life and the reply, until cancel is called.
func (r *relay) send(to message.NodeID, m *message.Message, s transport.Sink) (cancel func()) {
	carrier := r.nodes.Config.Carrier
	id := carrier.Ask(to, m, s, 0)
	return func() { carrier.Forget(id) }
}
