//go:build linux

package mapd

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"dmalloc/internal/core/programs/coherence"
	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/server/programs/mapd/board"
	"dmalloc/internal/sys/boottime"
	"dmalloc/internal/sys/memfile"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file supports POSIX synchronization. The state of a mutex is in shared memory, and that of flock in each node's kernel.
// mapd passes on wake-ups, asks other nodes whether a lock still has a holder, and fences holders (MAPD6).

const fenceTime = message.FenceTime * time.Millisecond

// The questions of a grant.Ask message. Each asks whether the node has something that blocks the asker.
const (
	askThread    = iota // the thread with the owner ID in Data
	askExclusive        // an exclusive flock
	askAnyLock          // a shared or exclusive flock
)

// question is an Ask whose answers have not all arrived.
type question struct {
	node    message.NodeID
	what    int
	owner   uint64
	missing int
	yes     bool
	done    func(error)
}

// locks answers UseLocks, ProbeOwner and ProbeFlock.
func (r request) locks(q *ctlsock.Message) (a ctlsock.Message, err error) {
	m, w, blocked := r.m, r.w, false
	switch q.Op {
	case ctlsock.UseLocks:
		// If a user has accepted a loss early, a robust mutex may look free while its holder has yet to be killed.
		_ = r.until(2*fenceTime, func() bool { return q.Args[2] == 0 || m.accepted == 0 || !m.fencing })
		a.Args = [6]uint64{0, w.board.Changes.Load(), w.self.Session, uint64(w.self.Node)}
		m.do(func() {
			if a.Args[0], m.locked, m.holder.KeepSpares = m.accepted, true, true; q.Args[2] != 0 && !m.robust {
				m.robust = true
				m.broadcast(coherence.Message{Kind: coherence.Robust})
			}
		})
		f, err := memfile.File(boardFD).Reopen(unix.O_RDWR)
		a.FDs = []int{int(f)}
		return a, err
	case ctlsock.ProbeFlock:
		blocked, err = r.ask(message.NoNode, askExclusive+int(q.Args[2]&1), 0)
	case ctlsock.ProbeOwner:
		node := board.NodeOf(q.Args[3])
		blocked, err = r.ask(node, askThread, q.Args[3])
		if err == nil && !blocked && q.Args[2] != 0 {
			m.do(func() { // the new owner could not repair anything if the pages of the old one's machine stayed lost
				blocked = slices.ContainsFunc(m.view.Absent(), func(x message.Mapper) bool { return x.Node == node }) && m.acceptLoss()
			})
		}
	}
	if blocked {
		a.Args[0] = 1
	}
	return a, err
}

// ask reports whether a node, or with NoNode any other node, answers a question with yes. A node that is not a member counts as
// no, once it has had the time to fence its programs (MAPD6).
func (r request) ask(node message.NodeID, what int, owner uint64) (yes bool, err error) {
	m, id, q := r.m, rand.Uint64(), &question{node: node, what: what, owner: owner}
	defer m.do(func() { delete(m.questions, id) })
	if err = r.await(time.After(usableLease), func(done func(error)) {
		q.done, m.questions[id] = done, q
		if m.expire(); m.epoch != 0 && m.holder.Begun() {
			m.sendQuestion(id, q)
		}
	}); message.CodeOf(err) == message.Timeout {
		err = message.Errorf(message.Timeout, "node %s has no answer from a node that uses the memory at %s, which is unreachable or runs an older dmalloc; run `status` in the shell to see why", m.w.self.Node, m.Address)
	}
	return err != nil || q.yes, err
}

// sendQuestion runs again in each epoch, until the question is answered.
func (m *memory) sendQuestion(id uint64, q *question) {
	q.missing = 0
	for _, to := range m.view.Members {
		if to.Left == 0 && (to.Node == q.node || q.node == message.NoNode && to.Node != m.w.self.Node) {
			q.missing++
			m.Send(to.Node, coherence.Message{Kind: coherence.Ask, Epoch: m.epoch, First: q.what, Stamp: id, Data: order.AppendUint64(nil, q.owner)})
		}
	}
	if q.yes = m.fencing && (q.node == message.NoNode || q.missing == 0); q.yes || q.missing == 0 {
		m.answered(id)
	}
}

func (m *memory) answered(id uint64) {
	m.questions[id].done(nil)
	delete(m.questions, id)
}

// handleLockMessage handles the messages of this file that belong to the current epoch. A node answers only those who have the
// same members as itself, so two nodes that ask at the same time always see each other.
func (m *memory) handleLockMessage(from message.NodeID, x coherence.Message) {
	switch q := m.questions[x.Stamp]; {
	case x.Kind == coherence.Robust:
		m.robust = true
	case x.Kind == coherence.Prefetch && m.has(x.First) && len(m.claims) > 0:
		m.want(x.First, 1, true)
	case x.Kind == coherence.Ask && len(x.Data) == 8:
		yes := x.First == askThread && m.w.board.Alive(order.Uint64(x.Data)) || x.First != askThread && flocked(m.inode, x.First == askAnyLock)
		m.Send(from, coherence.Message{Kind: coherence.Answer, Epoch: x.Epoch, Stamp: x.Stamp, Write: yes})
	case x.Kind == coherence.Answer && q != nil:
		if q.missing, q.yes = q.missing-1, x.Write; q.yes || q.missing == 0 {
			m.answered(x.Stamp)
		}
	}
}

// broadcast sends a message to the other members.
func (m *memory) broadcast(x coherence.Message) {
	x.Epoch = m.epoch
	for node := range m.links {
		m.Send(node, x)
	}
}

// Waiting implements swap.Host. With Notify, the program has already woken the threads on this node.
func (w *worker) Waiting(q *ctlsock.Message) {
	switch m := w.memory(message.Addr(q.Args[0])); {
	case m == nil:
	case q.Op == ctlsock.Notify:
		w.Expect()
		m.do(func() { m.broadcast(coherence.Message{Kind: coherence.Wake, Stamp: q.Args[1], Write: q.Args[2] != 0}) })
	default: // the holder of the lock needs the page to release it
		m.do(func() {
			m.release(func(h *hold) bool { return h.thread == int(q.Args[2]) && !h.growing })
			if q.Args[3] != 0 {
				m.Send(board.NodeOf(q.Args[3]), coherence.Message{Kind: coherence.Prefetch, Epoch: m.epoch, First: int(q.Args[1] / pageSize)})
			}
		})
	}
}

// acceptLoss starts to accept the loss of absent members' pages, for a thread that needs a robust mutex. It returns false if the
// cluster could not record this, because programs would then get older data without EOWNERDEAD.
func (m *memory) acceptLoss() bool {
	if d := m.w.cluster.dir.Load(); d == nil || d.Format() < message.AcceptedFormat {
		return false
	}
	if !m.accepting && !m.fencing {
		m.accepting = true
		q := m.message(message.MAP, message.MapAccept, []byte("{}"))
		go func() { // one at a time
			ctx, cancel := context.WithTimeout(m.ctx, usableLease)
			defer cancel()
			_, _ = m.w.cluster.callLeader(ctx, q) // the waiting thread tries again
			wait.Sleep(ctx, tickInterval)
			m.do(func() { m.accepting = false })
		}()
	}
	return true
}

// recovers reports whether a fault on a lost page may keep waiting, because the loss is being accepted.
func (m *memory) recovers(c *claim, page int) bool {
	if c == nil || !m.robust {
		return false
	}
	start, _ := c.addressRange(page, 1)
	return m.accepting || m.w.board.Locking(c.Pid, start) && m.acceptLoss()
}

// noteAccepted publishes that the mapping's lost pages were replaced, before any program can read them.
func (m *memory) noteAccepted(v *message.Mapping) {
	if m.accepted == v.Accepted {
		return
	}
	m.accepted = v.Accepted
	m.w.board.Changes.Add(1)
	if m.robust && m.renewed != 0 {
		for _, p := range m.programs() {
			warnProcess(p.Pid, fmt.Sprintf("a machine that used the shared memory %s has failed, and its unsaved stores are lost; each robust mutex in that memory will return EOWNERDEAD once", m.title()))
		}
	}
}

// fenceIfOverdue kills the holders of locks when other nodes may soon take the locks over (MAPD6).
func (m *memory) fenceIfOverdue() {
	if m.until == 0 && m.renewed != 0 && boottime.Exact() > m.renewed+fenceTime {
		m.fence(fmt.Sprintf("node %s has not reached the cluster for %v", m.w.self.Node, fenceTime))
	}
}

func (m *memory) fence(why string) {
	var holders *board.Board
	if m.robust {
		holders = m.w.board
	}
	fence(holders, m.inode, m.memoryRecord, m.claimRecords(), why)
}

// fence kills the programs that hold a flock on a memory, and those that map it and hold a robust mutex on board b, if b is not nil.
func fence(b *board.Board, inode memfile.File, m memoryRecord, claims []claimRecord, why string) {
	pids := flockHolders(inode)
	for _, c := range claims {
		if b != nil && c.Pages > 0 && b.Holds(c.Pid) {
			pids = append(pids, c.Pid)
		}
	}
	killProcesses(pids, fmt.Sprintf("killing this program: it holds a lock in the shared memory %s, and another program may now take the lock, because %s", m.title(), why))
}
