package owner

import (
	"slices"
	"sync"
	"time"

	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/message"
)

const (
	maxNoticeDelay = 10 * time.Millisecond // the longest time that a commit notice is deferred
	minStreak      = 16                    // entries in quick succession, after which another one is expected
)

// commitNotices defers commit notices: the Replicate messages without entries by which a leader announces a new commit index.
// These and their responses are half of Raft's messages, and the next entry carries the commit index anyway. When many clients
// are active, or one writes in a loop, another entry is almost certain, so a notice is sent only if none follows in time. To Raft,
// this looks like a delayed or lost message.
type commitNotices struct {
	mu        sync.Mutex     // guards the fields below
	deferring bool           // set by setDeferNotices
	deferred  []commitNotice // at most one for each follower
	timer     *time.Timer    // calls flushNotices
	closed    bool           // the replica has stopped, so nothing is deferred any more
	streak    int            // the number of entries in quick succession: see inStreak
	lastEntry time.Time      // when inStreak was last called
}

// commitNotice is a deferred message and its recipient.
type commitNotice struct {
	to nodeAddr
	m  pb.Message
}

// inStreak records an entry, and reports whether it continues a series of entries that followed each other quickly and only changed
// the heap. Other changes end the series, because followers act on them: they notify watchers, sign receipts and take snapshots.
func (n *commitNotices) inStreak(now time.Time, batch []request) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.streak++
	if now.Sub(n.lastEntry) >= maxNoticeDelay || slices.ContainsFunc(batch, concernsFollowers) {
		n.streak = 0
	}
	n.lastEntry = now
	return n.streak >= minStreak
}

// concernsFollowers reports whether followers may have to act when they apply a request.
func concernsFollowers(q request) bool {
	switch q.m.Op {
	case message.MALLOC, message.FREE, message.WRITE, message.CAS, message.ADD:
		return q.m.Flags&message.Receipt != 0
	}
	return true
}

// setDeferNotices turns deferral on or off. Turning it off sends the deferred notices. Callers turn it on only if another entry
// is expected soon, and no request is waiting for the followers to apply the last one.
func (r *Replica) setDeferNotices(on bool) {
	n := &r.notices
	n.mu.Lock()
	n.deferring = on
	n.mu.Unlock()
	if !on {
		r.flushNotices()
	}
}

// deferNotice reports whether it has deferred a Replicate message. Deferred or not, the message supersedes any notice that is
// waiting for the same follower.
func (r *Replica) deferNotice(to nodeAddr, m *pb.Message) bool {
	n := &r.notices
	n.mu.Lock()
	defer n.mu.Unlock()

	for i := range n.deferred {
		if n.deferred[i].m.To == m.To {
			n.deferred = append(n.deferred[:i], n.deferred[i+1:]...)
			break
		}
	}

	if !n.deferring || n.closed || len(m.Entries) > 0 { // the message is sent now
		if len(n.deferred) == 0 && n.timer != nil {
			n.timer.Stop()
		}
		return false
	}

	n.deferred = append(n.deferred, commitNotice{to, *m})
	if n.timer == nil {
		n.timer = time.AfterFunc(maxNoticeDelay, r.flushNotices)
	} else if len(n.deferred) == 1 { // the timer runs from the oldest deferred notice
		n.timer.Reset(maxNoticeDelay)
	}
	return true
}

// flushNotices sends the deferred notices.
func (r *Replica) flushNotices() {
	n := &r.notices
	n.mu.Lock()
	deferred := n.deferred
	n.deferred = nil
	n.mu.Unlock()
	for _, x := range deferred {
		r.host.scheduler.send(x.to, []pb.Message{x.m})
	}
}

func (n *commitNotices) close() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.closed = true
	n.deferred = nil
	if n.timer != nil {
		n.timer.Stop()
	}
}

// deferNotices defers the commit notices among outgoing messages, and returns the messages to send now.
func (h *Host) deferNotices(to nodeAddr, all []pb.Message) []pb.Message {
	return filterMessages(all, func(m *pb.Message) bool {
		if m.Type != pb.Replicate {
			return true
		}
		r := h.findReplica(m.ShardID, m.From)
		return r == nil || !r.deferNotice(to, m)
	})
}
