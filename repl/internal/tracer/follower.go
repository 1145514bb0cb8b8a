package tracer

import (
	"context"

	"dmalloc/internal/core/observe/trace"
	"dmalloc/message"
)

// follower fetches the events of one node. (The name has nothing to do with a follower in Raft.)
type follower struct {
	node        message.NodeID
	cursor      trace.Cursor  // how far its events have been fetched
	clock       trace.Clock   // estimates how the node's clock differs from the shell's
	host        string        // the name of the node's machine
	events      []trace.Event // with the node's times
	sinceUS     int64         // when the node began to record, by its clock
	answered    bool          // it has answered at least once
	live        bool          // it answered the last request
	interrupted bool          // it has been recording for only part of the command, and not because it restarted
	missed      uint64        // events that the node dropped before they were fetched
	forbidden   bool          // it refuses to record for a client without the admin role

	direct      Asker // a connection straight to the node, for a cluster whose topology routes through other nodes; nil if there is none
	closeDirect func()
}

// poll fetches a node's new events.
func (t *Tracer) poll(ctx context.Context, f *follower) {
	if f.forbidden {
		return
	}

	// A reply has a limited number of events, and More says that further ones are waiting.
	for range maxBatches {
		sent := t.now()
		b, err := t.fetch(ctx, f)
		if err != nil {
			f.forbidden = message.CodeOf(err) == message.Forbidden
			f.live = false
			return
		}

		// A node stops recording if it is not polled for a while. A new recording during the command therefore means that events are
		// missing, unless the reason is that the node's process has just started.
		commandBegun := t.beginUS != 0
		newRecording := b.SinceUS != f.sinceUS // the node has begun to record again since the last poll
		restarted := len(b.Events) > 0 && b.Events[0].Kind == trace.Start
		if commandBegun && newRecording && !restarted {
			f.interrupted = true
		}

		f.clock.Observe(sent, b.NowUS, t.now()) // the node has read its clock between these two times of the shell
		f.host = b.Host
		f.sinceUS = b.SinceUS
		f.answered = true
		f.live = true
		f.missed += b.Missed
		if commandBegun {
			admitted := t.admit(len(b.Events))
			f.events = append(f.events, b.Events[:admitted]...)
		}
		if !b.More {
			return
		}
	}
}

// maxBatches ends a poll of a node that records faster than the shell fetches.
const maxBatches = 16

// fetch sends one request. With a topology, it tries a direct connection before the route of the shell.
func (t *Tracer) fetch(ctx context.Context, f *follower) (trace.Batch, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	directUntried := f.closeDirect == nil
	if directUntried && t.dial != nil && len(t.directory.Settings.Topology) > 0 {
		if a, closeDirect, err := t.dial(ctx, f.node); err == nil {
			f.direct = a
			f.closeDirect = closeDirect
		}
	}

	const withHeartbeats = false
	var a *message.Message
	var err error
	if f.direct != nil {
		a, err = f.direct.Ask(ctx, f.node, f.cursor.Request(withHeartbeats))
	}
	directFailed := err != nil && ctx.Err() == nil
	if f.direct == nil || directFailed {
		a, err = t.cluster.Ask(ctx, f.node, f.cursor.Request(withHeartbeats))
	}
	if err != nil {
		return trace.Batch{}, err
	}
	return f.cursor.Read(a)
}

// lane returns the node's part of the trace: its events since the command began, with times that count from that moment on the
// shell's clock. The node's clock is known only within an uncertainty, so events that seem at most that much too early are kept.
func (f *follower) lane(shellHost string, beginUS int64) trace.Lane {
	sameHost := f.host != "" && f.host == shellHost
	offset, uncertainty := f.clock.Offset(sameHost)
	return trace.Lane{
		Node:          f.node,
		Events:        shifted(f.events, offset-beginUS, -uncertainty-1), // the last argument is the earliest time that is kept
		UncertaintyUS: uncertainty,
		Live:          f.live,
		SinceUS:       f.sinceUS + offset - beginUS,
	}
}

// gap returns a format string that says which of the node's events are missing, with %s for its name. It returns "" if none are.
func (f *follower) gap() string {
	switch {
	case f.forbidden:
		return "the events of %s are missing: recording needs the admin role"
	case !f.answered:
		return "the events of %s are missing: down or unreachable"
	case !f.live:
		return "the last events of %s are missing: down or unreachable at the end"
	case f.interrupted:
		return "some events of %s are missing: unreachable for part of the command"
	case f.missed > 0:
		return "some events of %s are missing: too busy to keep them all"
	}
	return ""
}
