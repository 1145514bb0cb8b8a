package owner

import (
	"sync"
	"time"

	pb "github.com/lni/dragonboat/v4/raftpb"
)

// longestHold is how late a follower hears at most that an entry is committed.
const longestHold = 10 * time.Millisecond

// notices holds back the messages by which a leader only tells that an entry is committed. They and their answers are half
// of Raft's messages, and the next entry tells the same. So where a crowd of clients makes it sure that one follows, a notice is
// sent only if it does not. For Raft that is a message which was late, or lost.
type notices struct {
	mu     sync.Mutex // guards what follows
	hold   bool
	held   []notice
	timer  *time.Timer
	closed bool
}

type notice struct {
	to place
	m  pb.Message
}

// expect says whether another entry is about to follow, with nobody waiting for followers to apply the last one.
func (r *Replica) expect(more bool) {
	n := &r.notices
	n.mu.Lock()
	n.hold = more
	n.mu.Unlock()
	if !more {
		r.notify()
	}
}

// withhold says whether a Replicate is held back. Any other takes the place of the notice that waits for the same follower.
func (r *Replica) withhold(to place, m *pb.Message) bool {
	n := &r.notices
	n.mu.Lock()
	defer n.mu.Unlock()
	for i := range n.held {
		if n.held[i].m.To == m.To {
			n.held = append(n.held[:i], n.held[i+1:]...)
			break
		}
	}
	if !n.hold || n.closed || len(m.Entries) > 0 {
		if len(n.held) == 0 && n.timer != nil {
			n.timer.Stop()
		}
		return false
	}
	if n.held = append(n.held, notice{to, *m}); n.timer == nil {
		n.timer = time.AfterFunc(longestHold, r.notify)
	} else if len(n.held) == 1 {
		n.timer.Reset(longestHold)
	}
	return true
}

// notify sends the notices that wait.
func (r *Replica) notify() {
	n := &r.notices
	n.mu.Lock()
	held := n.held
	n.held = nil
	n.mu.Unlock()
	for _, x := range held {
		r.host.pacer.send(x.to, []pb.Message{x.m})
	}
}

func (n *notices) close() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed, n.held = true, nil; n.timer != nil {
		n.timer.Stop()
	}
}

// withoutNotices gives those of the messages that leave now.
func (h *Host) withoutNotices(to place, all []pb.Message) []pb.Message {
	return passing(all, func(m *pb.Message) bool {
		if m.Type != pb.Replicate {
			return true
		}
		r := h.of(m.ShardID, m.From)
		return r == nil || !r.withhold(to, m)
	})
}
