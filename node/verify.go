package node

import (
	"context"
	"sync/atomic"
	"time"

	"dmalloc/internal/server/company/tasks"
	"dmalloc/message"
)

const (
	checksumTimeout = 30 * time.Second // for a client that does not poll
	maxChecksumWait = 2 * time.Second  // for the requested entry to be applied
)

// spaceTimeout limits the scan of a company's address space.
const spaceTimeout = 2 * time.Second

// answerSpace handles SPACE. It reports how full a company's address space is, or what occupies it.
func answerSpace(n *Node, m *message.Message, reply func(*message.Message)) {
	r := n.owners.Replica(m.Company)
	if r == nil {
		n.redirect(m, reply)
		return
	}
	if m.Value == message.SpaceRows {
		n.runSlow(m, reply, spaceTimeout, func(context.Context) (*message.Message, error) { return r.LocalRows(m) })
		return
	}

	ranges := m.Value == message.SpaceRanges
	n.query(m, reply, spaceTimeout, func(context.Context) (any, error) {
		if !ranges {
			return r.Space()
		}
		found, err := r.Map()
		found.Restricted = n.cfg.Certs != nil || n.cfg.Guard.HasTokens() || len(n.cfg.Tokens) > 0 // the cluster authenticates its clients
		return found, err
	})
}

// answerVerify handles VERIFY. It replies with checksums of the local replica's state. Hashing may take long, so n.polled runs
// it as a task, and the client polls for its progress and result.
func answerVerify(n *Node, m *message.Message, reply func(*message.Message)) {
	r := n.owners.Replica(m.Company)
	if r == nil {
		n.redirect(m, reply)
		return
	}

	from := m.Index // hash the state after this log entry, so that all replicas hash the same state
	q := m.VerifyRequest()
	waitMS := min(q.WaitMS, 1<<20) // so that the conversion cannot overflow
	maxWait := min(time.Duration(waitMS)*time.Millisecond, maxChecksumWait)
	captured := new(atomic.Uint64) // the index of the state that is being hashed
	hash := func(ctx context.Context) (any, error) {
		sums, err := r.Checksums(ctx, from, q.Level, maxWait, captured)
		if message.CodeOf(err) == message.Retry { // only a replica that is under repair gives this code
			err = message.Errorf(message.Retry, "not compared, because damage was found in its replica, which is not repaired yet (see `status`)")
		}
		return sums, err
	}
	n.polled.Serve(host{n}, m, reply, tasks.Work{
		Timeout:  checksumTimeout,
		Run:      hash,
		Progress: func() tasks.Progress { return tasks.Progress{Index: captured.Load(), Count: r.Hashed()} },
	})
}
