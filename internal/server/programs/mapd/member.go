//go:build linux

package mapd

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"time"

	"dmalloc/internal/core/programs/coherence"
	"dmalloc/internal/sys/boottime"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A node may use a shared memory only while it is a member of the memory's mapping, which the company's Raft log records. This
// file keeps up that membership:
//
//  1. The node joins, which starts a new epoch of the mapping.
//  2. It sends RENEW again and again. Each reply extends its lease, and announces the new epoch if there is one.
//  3. If the lease runs out, it freezes the memory, which revokes the programs' access, and joins again.
//  4. When no program has used the memory for a while, it saves its pages to the log, and leaves.
//
// Only runMembership sends those requests. It is a loop that asks the method due for the next one. Other code changes the flags
// below, and calls m.interrupt to end the request in flight, so that the loop sends the next one at once.
//
//	state     flags              request      until
//	joining   !joined            MapJoin      it succeeds
//	member    joined, !leaving   RENEW        rejoin clears joined, or the memory is idle and leaving is set
//	leaving   joined, leaving    MapLeave     it succeeds, which closes the memory, or fails, and the node stays or joins again
//
// A join is also how a member asks for a new epoch. The file uses these fields of memory, which memory.go declares:
//
//	until    the end of the lease, on the boottime clock; 0 while the memory is frozen
//	renewed  when the last successful RENEW was sent
//	since    the epoch in which the log added this node as a member
//	locked   this node's programs keep locks in the memory
//	jobs     the memory belongs to the heap of a job
//	used     when a program last used the memory
//
// m.do runs a function under the memory's lock, and returns false instead if the memory is closed. A recall is the leader's
// request that the members return pages to the log, or close the mapping. A unit is a group of pages.

const (
	// usableLease reserves the last second of the lease for revoking the programs' access (MAPD2).
	usableLease = message.MapperLease*time.Millisecond - time.Second
	// idleTime is how long a node keeps a memory that no program uses.
	idleTime = 10 * time.Second
	// lostTime is how long programs wait for an expired member to return, before accesses to its pages raise SIGBUS.
	lostTime = 5 * time.Second
)

// membership is a node's state as a member of a mapping.
type membership struct {
	// The current epoch. enter sets these.
	view  *message.Mapping         // the mapping as of the last epoch that the node entered
	epoch uint64                   // that epoch; 0 while the node waits for a new one
	home  *coherence.Home          // nil unless this node is the mapping's home
	links map[message.NodeID]*link // to the other members of this epoch

	// The leader's news. renew sets these from each reply to RENEW.
	turn     uint64 // the version of the list of recalls, which the next RENEW sends back
	closing  bool   // a request is waiting for the mapping to end
	unlinked bool   // the memory is freed when its last member leaves
	fencing  bool   // an expired member may still have programs that hold locks

	// Lost pages.
	accepting    bool      // this node's request to accept their loss is in flight (locks.go)
	missed       uint64    // the last epoch in which a member left
	lostDeadline time.Time // until then, programs wait for that member to return with its pages

	// The state of runMembership: see the table above.
	joined    bool               // false if the node must request a new epoch
	flushing  bool               // the step before leaving: a flush is saving and dropping the node's pages
	leaving   bool               // the node has no pages that matter, and accepts no new programs
	interrupt context.CancelFunc // cancels the request in flight
}

// rejoin requests a new epoch, which is how the protocol recovers from any lost message.
func (m *memory) rejoin() {
	if m.joined && m.interrupt != nil {
		m.interrupt()
	}
	m.joined = false
}

// message returns a request about this mapping, in the current epoch, for the company's leader. step selects the action of a MAP
// or MAPS request, and is 0 for RENEW.
func (m *memory) message(op message.Op, step uint64, data []byte) *message.Message {
	x := message.New(op)
	x.Address = m.Address
	x.Data = data
	message.Set(x, message.MapRequest{Step: step, Token: m.Token, Epoch: m.epoch})
	return x
}

// runMembership sends join, renew and leave requests, one at a time, until the memory is closed.
func (m *memory) runMembership() {
	for m.ctx.Err() == nil {
		var q *message.Message
		ctx, cancel := context.WithTimeout(m.ctx, usableLease)
		open := m.do(func() {
			q = m.due()
			m.interrupt = cancel
		})
		if open {
			sent := boottime.Exact()
			a, err := m.w.cluster.callLeader(ctx, q)
			m.do(func() { m.handleReply(q, a, err, sent) })
			if err != nil {
				wait.Sleep(ctx, tickInterval)
			}
		}
		cancel()
	}
}

// due returns the next membership request for the company's leader.
func (m *memory) due() *message.Message {
	me := message.MapStep{Member: m.w.self, Scratch: true, Sparse: true} // this version of mapd can serve such mappings
	switch {
	case !m.joined:
		m.leaving = false
		return m.message(message.MAP, message.MapJoin, message.JSON(me))
	case m.leaving:
		return m.message(message.MAP, message.MapLeave, message.JSON(me))
	}

	// A renewal names up to three programs, which the leader cites if a request needs the memory closed. The home adds the units
	// that have lost pages.
	r := message.Renewal{Member: m.w.self, Turn: m.turn}
	all := m.programs()
	for _, p := range all[:min(3, len(all))] {
		r.Programs = append(r.Programs, fmt.Sprintf("%s (%d)", p.Name, p.Pid))
	}
	if m.home != nil {
		_, r.Lost = m.home.Lost()
	}
	return m.message(message.RENEW, 0, message.JSON(r))
}

// handleReply applies the outcome of the membership request q: the reply a, or err. A renewed lease counts from the time sent.
func (m *memory) handleReply(q, a *message.Message, err error, sent time.Duration) {
	m.expire()

	// q.Value is the step of a MAP request, and 0 for RENEW. The first case that applies wins. A RENEW that has failed for another
	// reason, such as a timeout, matches none: the loop sends it again, and expire acts if the lease runs out.
	switch code := message.CodeOf(err); {
	case code == message.Missing: // the mapping no longer exists
		m.close("the cluster continued without this node, or was restored from a snapshot")
	case q.Value == message.MapJoin:
		m.joined = err == nil
	case q.Value == message.MapLeave && err == nil:
		m.close("its node stopped")
	case q.Value == message.MapLeave && code == message.Fenced: // the epoch has changed in the meantime, so the node stays
		m.leaving = false
	case q.Value == message.MapLeave || code == message.Fenced: // the node may no longer be a member
		m.freeze()
	case err == nil && m.joined && !m.leaving: // a successful RENEW
		var news message.Renewed
		inTime := boottime.Exact() < sent+usableLease
		if inTime && json.Unmarshal(a.Data, &news) == nil {
			m.renew(&news, sent)
		}
	}
}

// renew applies the reply to a successful RENEW. It enters the new epoch, if there is one, and extends the lease.
func (m *memory) renew(news *message.Renewed, sent time.Duration) {
	if news.Mapping != nil && !m.enter(news.Mapping) {
		return
	}

	m.renewed = sent
	m.until = sent + usableLease
	m.turn = news.Turn
	// A recall with Close asks the members to end the mapping. If it also has Free, the reason is that the mapping was unlinked.
	// Otherwise the reason is that a request is waiting for it to end.
	m.unlinked = slices.ContainsFunc(news.Recalls, func(r message.Recall) bool { return r.Free })
	m.closing = slices.ContainsFunc(news.Recalls, func(r message.Recall) bool { return r.Close && !r.Free })
	m.fencing = news.Fencing
	if m.home != nil {
		m.home.Recall(news.Recalls)
	}
}

// enter starts the epoch of the mapping v. It returns false if it had to close the memory instead.
func (m *memory) enter(v *message.Mapping) bool {
	if since := v.Member(m.w.self.Node).Since; since != m.since {
		// The log has recorded this node as a new member, so any pages from an earlier membership are invalid. The programs
		// cannot continue if that discards their writes, or if the state of their locks may have been replaced.
		m.holder.Freeze()
		// Wipe discards the pages, and reports whether any had writes that no other node has seen.
		lostWrites := m.holder.Wipe()
		// The locks are lost if the node had some as an earlier member, and a loss of pages has been accepted since its last epoch.
		lostLocks := m.locked && m.since != 0 && m.accepted != v.Accepted
		if lostWrites || lostLocks {
			m.close("its node was partitioned, and the loss of its writes was accepted")
			return false
		}
		m.since = since
	}
	m.noteAccepted(v)    // updates m.accepted, and tells the programs if it has changed
	m.jobs = v.Scratch() // whether it is the heap of a job

	oldLinks, oldHome := m.links, m.home
	m.view = v
	m.epoch = v.Epoch
	m.links = map[message.NodeID]*link{}
	m.home = nil
	m.deferred = nil // messages of the old epoch that waited for pins

	// Take the new links before releasing the old ones, so that connections to remaining members stay open.
	for _, x := range v.Members {
		if x.Left > m.missed { // x.Left is the epoch in which x left, or 0 if it is present
			m.missed = x.Left
			m.lostDeadline = time.Now().Add(lostTime)
		}
		if x.Left == 0 && x.Node != m.w.self.Node {
			m.links[x.Node] = m.w.links.take(x)
		}
	}
	m.w.links.give(oldLinks)

	// Start the protocol's new epoch. The home finds out anew which pages are lost.
	clear(m.lost)
	if v.Home == m.w.self.Node {
		m.home = coherence.NewHome(*v, oldHome, m, m) // m serves as both its Sender and its Log
		m.home.SetQuota(m.quota)
	}
	m.resize(v)
	m.holder.Enter(v)
	m.publish() // copies the size, mode and owner to the inode file
	return true
}

// expire freezes the memory if its lease has run out (MAPD2).
func (m *memory) expire() {
	if m.until != 0 && boottime.Exact() >= m.until {
		m.freeze()
	}
	m.fenceIfOverdue() // kills the holders of locks if the memory has been frozen for too long (MAPD6)
}

// freeze revokes the programs' access to all pages, and requests a new epoch.
func (m *memory) freeze() {
	m.holder.Freeze()
	m.until = 0
	m.epoch = 0
	m.deferred = nil
	m.release(func(*pagePin) bool { return true }) // ends all pins
	m.rejoin()
}

// tick does the periodic work, and returns the time until which programs may access the pages, or MaxInt64 if there is no access
// to revoke. late means that the shutdown deadline has passed, and closes the memory.
func (m *memory) tick(late bool) time.Duration {
	m.expire()
	if m.stopping() {
		// Give up at the deadline, or earlier if the memory is frozen and no new lease has come for a while.
		outOfTime := late || (m.until == 0 && time.Since(m.used) > usableLease)
		if outOfTime {
			m.close("its node stopped before it could save the memory")
			return math.MaxInt64
		}
	}

	m.checkInode()      // undoes a resize that bypassed the C library
	m.saveDeferred()    // saves the pages that programs have asked to be saved later
	m.sweep(sweepLimit) // drops the claims of programs that have exited
	if len(m.claims) > 0 && !m.stopping() {
		m.used = time.Now()
	}

	m.rejoinIfBroken()
	m.leaveIfIdle()
	m.chargeIfDue()
	m.serve() // retries the waiters, some of which depend on the time
	return cmp.Or(m.until, math.MaxInt64)
}

// rejoinIfBroken requests a new epoch if a link has broken, or if the home needs one.
func (m *memory) rejoinIfBroken() {
	for _, l := range m.links {
		if l.ctx.Err() != nil && m.epoch != 0 {
			m.epoch = 0 // so that a broken link requests only one new epoch
			m.rejoin()
		}
	}
	if m.home != nil && m.epoch != 0 {
		m.home.ReleaseSpares()      // periodic work of the home: lets members discard spares that are no longer needed
		if m.home.NeedsNewEpoch() { // an epoch has a limited range of stamps, the home's sequence numbers
			m.epoch = 0
			m.rejoin()
		}
	}
}

// leaveIfIdle starts to leave a memory that this node no longer needs. It first saves the pages, unless nobody can use them again.
func (m *memory) leaveIfIdle() {
	if !m.idle() || m.flushing || m.leaving {
		return
	}

	unreferenced := m.unlinked && len(m.claims) == 0
	lastMember := m.epoch != 0 && len(m.links) == 0
	if unreferenced && lastMember && len(m.view.Awaited) == 0 { // Awaited lists expired members, which may still need the pages
		// Leave without saving. The request fails if another node has joined in the meantime, and otherwise frees the memory.
		m.leaving = true
		m.interrupt()
		return
	}
	m.flushing = true
	m.flush(&flush{n: m.count(), drop: true, then: m.leave}) // saves all pages, and removes them from this node
}

// idle reports whether the node should save its pages and leave. It never should for the unlinked heap of a job (m.jobs), unless
// the node is stopping, because the leader discards that heap when the job ends.
func (m *memory) idle() bool {
	switch {
	case m.stopping():
		return true
	case len(m.claims) > 0, m.jobs && m.unlinked:
		return false
	}
	return m.closing || m.unlinked || time.Since(m.used) >= idleTime
}

// stopping reports whether the memory must be left because the node stops. mapd outlives its node for a job's ranks (MAPD5).
func (m *memory) stopping() bool {
	if !m.w.leaving.Load() {
		return false
	}
	servesRanks := m.jobs && len(m.claims) > 0 && m.w.outlives.Load() // outlives: mapd may keep running without its node
	return !servesRanks
}

// serves reports whether a memory exists and continues to serve programs. m may be nil.
func (m *memory) serves() bool {
	if m == nil {
		return false
	}
	serving := false
	open := m.do(func() { serving = !m.stopping() })
	return open && serving
}

// leave continues to leave an idle memory, after its pages were flushed with the result err. The node leaves only once it has
// neither pages nor spares. The flush fails if some pages are lost, and the node then keeps its data of the affected units and
// remains a member, unless the memory is being closed.
//
// The first case that applies wins. If none does, or the node stays for now, leaveIfIdle starts another flush at a later tick.
func (m *memory) leave(err error) {
	m.flushing = false
	switch valid, spares := m.holder.PageCounts(); {
	case !m.idle(): // a program has started to use the memory again
	case valid+spares == 0: // everything is saved and dropped
		m.fence("its node stopped") // no program may keep a lock once the node has left (MAPD6)
		m.leaving = true
		m.interrupt()
	case err == nil && m.locked: // only spares remain, kept for the locks; all is saved, so let the next epoch discard them
		m.locked = false
		m.holder.KeepSpares = false
		m.rejoin()
	case err != nil && (m.closing || m.stopping()):
		go m.do(func() { m.close("its node stopped") }) // not at once, because the caller is still handling a message
	case err != nil: // try again later
		m.used = time.Now()
		m.unlinked = false // so that idle is false until the next renewal sets it again
	}
}

// Step, Save and Load implement coherence.Log, through which the home records a step of the protocol in the company's log, writes
// pages to it, and reads pages from it.
func (m *memory) Step(step uint64, s message.MapStep, then func()) {
	s.Unit.AtMS = time.Now().UnixMilli()
	m.log(m.message(message.MAP, step, message.JSON(s)), func([]byte) { then() })
}

func (m *memory) Save(first int, data []byte, then func()) {
	q := m.message(message.MAP, message.MapSave, slices.Clone(data))
	save := q.MapRequest()
	save.Offset = uint64(first) * pageSize
	message.Set(q, save)
	m.log(q, func([]byte) { then() })
}

func (m *memory) Load(first, n int, then func(data []byte)) {
	q := m.message(message.MAPS, message.MapsLoad, nil)
	q.Address = m.Address + message.Addr(first)*pageSize
	q.Size = uint64(n) * pageSize
	m.log(q, then)
}

// log sends q to the company's leader in the background. It calls then with the reply's data, unless the epoch has changed.
func (m *memory) log(q *message.Message, then func(data []byte)) {
	epoch := m.epoch
	go func() { // the home limits how many of these requests are in flight
		ctx, cancel := context.WithTimeout(m.ctx, requestTimeout)
		defer cancel()
		a, err := m.w.cluster.callLeader(ctx, q)
		if err != nil {
			wait.Sleep(ctx, tickInterval) // a new epoch has most likely begun already
		}
		m.do(func() {
			switch {
			case m.epoch != epoch: // the request belongs to an epoch that has ended
			case err != nil:
				m.rejoin()
			default:
				then(a.Data)
			}
		})
	}()
}
