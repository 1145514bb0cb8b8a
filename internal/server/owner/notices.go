package owner

import (
	"sync"
	"time"

	pb "github.com/lni/dragonboat/v4/raftpb"
)

// longestHold is how late a follower hears at most that an entry is committed.
const maxNoticeDelay = 10 * time.Millisecond

// notices holds back the messages by which a leader only tells that an entry is committed. They and their answers are half
// of Raft's messages, and the next entry tells the same. So where a crowd of clients makes it sure that one follows, a notice is
// sent only if it does not. For Raft that is a message which was late, or lost.
type commitNotices struct {
	mu        sync.Mutex // guards what follows
	deferring bool
	deferred  []commitNotice
	timer     *time.Timer
	closed    bool
}

type commitNotice struct {
	to nodeAddr
	m  pb.Message
}

// expect says whether another entry is about to follow, with nobody waiting for followers to apply the last one.
func (r *Replica) setDeferNotices(more bool) {
	n := &r.notices
	n.mu.Lock()
	n.deferring = more
	n.mu.Unlock()
	if !more {
		r.flushNotices()
	}
}

// withhold says whether a Replicate is held back. Any other takes the place of the notice that waits for the same follower.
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
	if !n.deferring || n.closed || len(m.Entries) > 0 {
		if len(n.deferred) == 0 && n.timer != nil {
			n.timer.Stop()
		}
		return false
	}
	if n.deferred = append(n.deferred, commitNotice{to, *m}); n.timer == nil {
		n.timer = time.AfterFunc(maxNoticeDelay, r.flushNotices)
	} else if len(n.deferred) == 1 {
		n.timer.Reset(maxNoticeDelay)
	}
	return true
}

// notify sends the notices that wait.
func (r *Replica) flushNotices() {
	n := &r.notices
	n.mu.Lock()
	deferred := n.deferred
	n.deferred = nil
	n.mu.Unlock()
	for _, x := range deferred {
		r.host.pacer.send(x.to, []pb.Message{x.m})
	}
}

func (n *commitNotices) close() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed, n.deferred = true, nil; n.timer != nil {
		n.timer.Stop()
	}
}

// withoutNotices gives those of the messages that leave now.
func (h *Host) deferNotices(to nodeAddr, all []pb.Message) []pb.Message {
	return filterMessages(all, func(m *pb.Message) bool {
		if m.Type != pb.Replicate {
			return true
		}
		r := h.findReplica(m.ShardID, m.From)
		return r == nil || !r.deferNotice(to, m)
	})
}
