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

// This file supports POSIX synchronization across nodes. The state of a mutex is in shared memory, and that of a flock is in
// each node's kernel. mapd adds three things:
//
//   - It passes wake-ups on to the threads that sleep on other nodes.
//   - It asks other nodes whether a lock still has a holder. A mutex records its holder as an owner ID, which names a thread and
//     its node.
//   - It fences (kills) this node's holders when the node has been cut off for so long that others may take their locks (MAPD6).
//
// A robust mutex is one that the next thread takes over, with EOWNERDEAD, if its holder has died. That must not happen while the
// holder still runs on a node that is merely cut off. So both sides wait for fenceTime (MAPD6):
//
//	the node that is cut off   kills its holders fenceTime after it sent its last successful RENEW (fenceIfOverdue)
//	the other nodes            treat its locks as held until fenceTime after its lease has expired; m.fencing is true meanwhile
//
// The newest version of some pages may also have been lost with the holder's node. A thread that takes over a robust mutex then
// makes the cluster accept that loss (acceptLoss). These fields of a memory are involved:
//
//	m.robust      programs on some node keep robust mutexes in the memory
//	m.accepting   this node's request to accept a loss is in progress
//	m.accepted    the mapping's Accepted, which changes whenever a loss is accepted; 0 if none ever was
//	m.renewed     when this node sent its last successful RENEW
//	m.until       when this node's lease ends; 0 once the memory is frozen

const fenceTime = message.FenceTime * time.Millisecond

// The questions of a coherence.Ask message. Each asks whether the node has something that blocks the asker.
const (
	askThread    = iota // the thread with the owner ID in Data
	askExclusive        // an exclusive flock
	askAnyLock          // a shared or exclusive flock
)

// question is an Ask whose answers have not all arrived.
type question struct {
	node    message.NodeID // the node to ask, or NoNode for all others
	what    int            // askThread, askExclusive or askAnyLock
	owner   uint64         // for askThread
	missing int            // answers that have yet to arrive
	yes     bool           // the answer so far; one yes decides the question
	done    func(error)    // wakes the request that waits in ask
}

// locks answers three requests:
//
//   - UseLocks announces that a program keeps locks in the memory. The reply gives the program the board.
//   - ProbeFlock asks whether another node has a conflicting flock.
//   - ProbeOwner asks whether a mutex's holder is still alive.
//
// A probe's result is 1 if the program must keep waiting.
func (r request) locks(q *ctlsock.Message) (a ctlsock.Message, err error) {
	m, w := r.m, r.w
	blocked := false
	switch q.Op {
	case ctlsock.UseLocks:
		robust := q.Args[2] != 0
		// If a loss of pages has ever been accepted (m.accepted is not 0), a robust mutex may look free although its holder on an
		// expired member is still alive. Wait until that member must have killed its holders, but not forever.
		_ = r.until(2*fenceTime, func() bool { return !robust || m.accepted == 0 || !m.fencing })

		// The results are m.accepted, which is filled in under the lock, the board's Changes, the session and the node. The
		// descriptor is that of the board.
		a.Args = [6]uint64{0, w.board.Changes.Load(), w.self.Session, uint64(w.self.Node)}
		m.do(func() {
			a.Args[0] = m.accepted
			m.locked = true // programs of this node keep locks in the memory
			m.holder.KeepSpares = m.keepsSpares()
			if robust && !m.robust {
				m.robust = true
				m.broadcast(coherence.Message{Kind: coherence.Robust})
			}
		})
		f, err := memfile.File(boardFD).Reopen(unix.O_RDWR)
		a.FDs = []int{int(f)}
		return a, err

	case ctlsock.ProbeFlock:
		// A shared lock conflicts with exclusive ones (askExclusive), and an exclusive lock with all (askAnyLock).
		exclusive := int(q.Args[2] & 1)
		blocked, err = r.ask(message.NoNode, askExclusive+exclusive, 0)

	case ctlsock.ProbeOwner:
		robust := q.Args[2] != 0
		owner := q.Args[3]
		node := board.NodeOf(owner)
		blocked, err = r.ask(node, askThread, owner)
		if err == nil && !blocked && robust {
			// The mutex's holder is dead. If its node has failed, accept the loss of that node's pages first, and let the thread
			// keep waiting. Otherwise the new holder could not read the data that it has to repair.
			m.do(func() {
				absent := slices.ContainsFunc(m.view.Absent(), func(x message.Mapper) bool { return x.Node == node })
				if absent {
					m.acceptLoss()
					blocked = true
				}
			})
		}
	}

	if blocked {
		a.Args[0] = 1
	}
	return a, err
}

// ask sends a question to a node, or with NoNode to all other members, and reports whether any answers yes. what is one of the
// ask constants. A node that is not a member counts as no, once it has had the time to kill its lock holders (MAPD6). After an
// error, the result is yes, which keeps the asker from taking the lock.
func (r request) ask(node message.NodeID, what int, owner uint64) (yes bool, err error) {
	m := r.m
	id := rand.Uint64()
	q := &question{node: node, what: what, owner: owner}
	defer m.do(func() { delete(m.questions, id) })

	err = r.await(time.After(usableLease), func(done func(error)) {
		q.done = done
		m.questions[id] = q
		m.expire()                            // freezes the memory if its lease has run out
		if m.epoch != 0 && m.holder.Begun() { // an epoch is running; otherwise memory.begun sends it when the next one begins
			m.sendQuestion(id, q)
		}
	})
	if message.CodeOf(err) == message.Timeout {
		err = message.Errorf(message.Timeout, "node %s has no answer from a node that uses the memory at %s, which is unreachable; run `status` in the shell to see why", m.w.self.Node, m.Address)
	}
	return err != nil || q.yes, err
}

// sendQuestion sends a question to the members that it concerns. It runs again in each epoch, until the question is answered.
func (m *memory) sendQuestion(id uint64, q *question) {
	q.missing = 0
	for _, to := range m.view.Members {
		askAll := q.node == message.NoNode
		addressed := to.Node == q.node || (askAll && to.Node != m.w.self.Node)
		present := to.Left == 0
		if present && addressed {
			q.missing++
			// In an Ask, First is the kind of question, Stamp its ID, and Data the owner ID.
			m.Send(to.Node, coherence.Message{
				Kind:  coherence.Ask,
				Epoch: m.epoch,
				First: q.what,
				Stamp: id,
				Data:  order.AppendUint64(nil, q.owner),
			})
		}
	}

	// While an expired member may still hold locks, answer yes if the question concerns all nodes, or a node that is not a member.
	q.yes = m.fencing && (q.node == message.NoNode || q.missing == 0)
	if q.yes || q.missing == 0 {
		m.answered(id)
	}
}

// answered completes a question, and wakes the request that has asked it.
func (m *memory) answered(id uint64) {
	m.questions[id].done(nil)
	delete(m.questions, id)
}

// handleLockMessage handles the current epoch's messages about locks. A node answers only nodes that are in the same epoch, and
// so know the same members. Two nodes that ask at the same time therefore always see each other.
func (m *memory) handleLockMessage(from message.NodeID, x coherence.Message) {
	// The fields of x mean different things for each kind. Stamp is the ID of a question.
	switch q := m.questions[x.Stamp]; {
	case x.Kind == coherence.Robust: // some node's programs keep robust mutexes in the memory
		m.robust = true
	case x.Kind == coherence.Prefetch && m.has(x.First) && len(m.claims) > 0: // a program here will write the page First
		const write = true
		m.want(x.First, 1, write)
	case x.Kind == coherence.Ask && len(x.Data) == 8: // First is one of the ask constants, and Data is an owner ID
		var yes bool
		if x.First == askThread {
			yes = m.w.board.Alive(order.Uint64(x.Data))
		} else {
			yes = flocked(m.inode, x.First == askAnyLock)
		}
		m.Send(from, coherence.Message{Kind: coherence.Answer, Epoch: x.Epoch, Stamp: x.Stamp, Write: yes})
	case x.Kind == coherence.Answer && q != nil: // Write is the answer
		q.missing--
		q.yes = x.Write
		if q.yes || q.missing == 0 {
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

// Waiting implements swap.Host. It handles two notices from programs:
//
//   - Notify asks to wake the threads that wait at an offset. The program has already woken those on this node.
//   - Asleep says that a thread has gone to sleep on a lock. The lock's holder needs the lock's page to release it, so mapd ends
//     the sleeper's pins, and tells the holder's node to fetch the page.
//
// Both have the memory's address in Args[0], and an offset in Args[1].
func (w *worker) Waiting(q *ctlsock.Message) {
	switch m := w.memory(message.Addr(q.Args[0])); {
	case m == nil:
	case q.Op == ctlsock.Notify:
		w.Expect() // busy-poll briefly, because more traffic should follow soon
		m.do(func() {
			offset, willWrite := q.Args[1], q.Args[2] != 0 // willWrite: the woken thread will write the page
			m.broadcast(coherence.Message{Kind: coherence.Wake, Stamp: offset, Write: willWrite})
		})
	default: // Asleep
		m.do(func() {
			m.release(func(h *pagePin) bool { // the sleeper's pins, except any that still waits for pages
				thread := int(q.Args[2])
				return h.thread == thread && !h.growing
			})
			if owner := q.Args[3]; owner != 0 { // the lock's holder, if it is known
				page := int(q.Args[1] / pageSize)
				m.Send(board.NodeOf(owner), coherence.Message{Kind: coherence.Prefetch, Epoch: m.epoch, First: page})
			}
		})
	}
}

// acceptLoss starts to accept the loss of absent members' pages, which replaces them with older versions. It is called for a
// thread that needs a robust mutex.
func (m *memory) acceptLoss() {
	if m.accepting || m.fencing {
		return
	}

	m.accepting = true                                           // limits the goroutines below to one
	q := m.message(message.MAP, message.MapAccept, []byte("{}")) // an empty MapStep
	go func() {
		ctx, cancel := context.WithTimeout(m.ctx, usableLease)
		defer cancel()
		_, _ = m.w.cluster.callLeader(ctx, q) // the waiting thread tries again
		wait.Sleep(ctx, tickInterval)
		m.do(func() { m.accepting = false })
	}()
}

// recovers reports whether a fault on a lost page should keep waiting instead of raising SIGBUS. It should if the loss is being
// accepted. recovers starts that itself if the memory has robust mutexes, and the program is locking or unlocking one in this
// page.
func (m *memory) recovers(c *claim, page int) bool {
	if c == nil || !m.robust {
		return false
	}
	start, _ := c.addressRange(page, 1) // the page's address in the program
	if m.accepting {
		return true
	}
	if !m.w.board.Locking(c.Pid, start) {
		return false
	}
	m.acceptLoss()
	return true
}

// noteAccepted is called with the mapping of each new epoch. If a loss of pages has been accepted since the last one, it tells
// the programs, before any of them can read the pages that were replaced.
func (m *memory) noteAccepted(v *message.Mapping) {
	if m.accepted == v.Accepted {
		return
	}
	m.accepted = v.Accepted
	m.w.board.Changes.Add(1)        // makes programs repeat UseLocks, which returns m.accepted
	if m.robust && m.renewed != 0 { // m.renewed is 0 in the node's first epoch, when nothing has changed for its programs
		for _, p := range m.programs() {
			warnProcess(p.Pid, fmt.Sprintf("a machine that used the shared memory %s has failed, and its unsaved stores are lost; each robust mutex in that memory will return EOWNERDEAD once", m.title()))
		}
	}
}

// fenceIfOverdue kills the holders of locks when other nodes may soon take the locks over (MAPD6).
func (m *memory) fenceIfOverdue() {
	frozen := m.until == 0 // the lease has ended
	if frozen && m.renewed != 0 && boottime.Exact() > m.renewed+fenceTime {
		m.fence(fmt.Sprintf("node %s has not reached the cluster for %v", m.w.self.Node, fenceTime))
	}
}

// fence kills this node's programs that hold a lock in the memory.
func (m *memory) fence(why string) {
	var holders *board.Board // stays nil if only flocks matter
	if m.robust {
		holders = m.w.board
	}
	fence(holders, m.inode, m.memoryRecord, m.claimRecords(), why)
}

// fence kills the programs that hold a flock on a memory. If b is not nil, it also kills those that map the memory and, according
// to the board b, hold a robust mutex. It is not a method, because the supervisor, which has only the records, calls it too.
func fence(b *board.Board, inode memfile.File, m memoryRecord, claims []claimRecord, why string) {
	pids := flockHolders(inode)
	for _, c := range claims {
		if b != nil && c.Pages > 0 && b.Holds(c.Pid) {
			pids = append(pids, c.Pid)
		}
	}
	killProcesses(pids, fmt.Sprintf("killing this program: it holds a lock in the shared memory %s, and another program may now take the lock, because %s", m.title(), why))
}
