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
	view         *message.Mapping
	epoch        uint64 // 0 if the node is not in an epoch
	home         *coherence.Home
	links        map[message.NodeID]*link
	turn         uint64
	closing      bool      // a request is waiting for the mapping to end
	unlinked     bool      // the memory is freed when its last member leaves
	fencing      bool      // an expired member may still have programs that hold locks
	accepting    bool      // this node has proposed to accept the loss of pages
	missed       uint64    // the last epoch in which a member left
	lostDeadline time.Time // programs wait for that member until then

	joined    bool // false if the node must request a new epoch
	flushing  bool // a flush is running, to drop the node's pages
	leaving   bool // the node has no pages that matter, and accepts no new programs
	interrupt context.CancelFunc
}

// rejoin requests a new epoch, which is how the protocol recovers from any lost message.
func (m *memory) rejoin() {
	if m.joined && m.interrupt != nil {
		m.interrupt()
	}
	m.joined = false
}

func (m *memory) message(op message.Op, step uint64, data []byte) *message.Message {
	x := message.New(op)
	x.Address, x.Data = m.Address, data
	message.Set(x, message.MapRequest{Step: step, Token: m.Token, Epoch: m.epoch})
	return x
}

// runMembership sends join, renew and leave requests, one at a time, until the memory is closed.
func (m *memory) runMembership() {
	for m.ctx.Err() == nil {
		var q *message.Message
		ctx, cancel := context.WithTimeout(m.ctx, usableLease)
		if m.do(func() { q, m.interrupt = m.due(), cancel }) {
			sent := boottime.Exact()
			a, err := m.w.cluster.callLeader(ctx, q)
			if m.do(func() { m.handleReply(q, a, err, sent) }); err != nil {
				wait.Sleep(ctx, tickInterval)
			}
		}
		cancel()
	}
}

// due returns the next membership request for the company's leader.
func (m *memory) due() *message.Message {
	me := message.MapStep{Member: m.w.self, Scratch: true}
	switch {
	case !m.joined:
		m.leaving = false
		return m.message(message.MAP, message.MapJoin, message.JSON(me))
	case m.leaving:
		return m.message(message.MAP, message.MapLeave, message.JSON(me))
	}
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

func (m *memory) handleReply(q, a *message.Message, err error, sent time.Duration) {
	m.expire()
	var news message.Renewed
	switch code := message.CodeOf(err); {
	case code == message.Missing:
		m.close("the cluster continued without this node, or was restored from a snapshot")
	case q.Value == message.MapJoin:
		m.joined = err == nil
	case q.Value == message.MapLeave && err == nil:
		m.close("its node stopped")
	case q.Value == message.MapLeave && code == message.Fenced:
		m.leaving = false
	case q.Value == message.MapLeave || code == message.Fenced:
		m.freeze()
	case err == nil && m.joined && !m.leaving && boottime.Exact() < sent+usableLease && json.Unmarshal(a.Data, &news) == nil:
		if news.Mapping != nil && !m.enter(news.Mapping) {
			return
		}
		m.renewed, m.until, m.turn = sent, sent+usableLease, news.Turn
		m.unlinked = slices.ContainsFunc(news.Recalls, func(r message.Recall) bool { return r.Free })
		m.closing = slices.ContainsFunc(news.Recalls, func(r message.Recall) bool { return r.Close && !r.Free })
		m.fencing = news.Fencing
		if m.home != nil {
			m.home.Recall(news.Recalls)
		}
	}
}

// enter starts an epoch. It returns false if it had to close the memory instead.
func (m *memory) enter(v *message.Mapping) bool {
	if since := v.Member(m.w.self.Node).Since; since != m.since {
		if m.holder.Freeze(); m.holder.Wipe() || m.locked && m.since != 0 && m.accepted != v.Accepted {
			m.close("its node was partitioned, and the loss of its writes was accepted")
			return false
		}
		m.since = since
	}
	m.noteAccepted(v)
	m.jobs = v.Scratch()
	links, before := m.links, m.home
	m.view, m.epoch, m.links, m.home, m.held = v, v.Epoch, map[message.NodeID]*link{}, nil, nil
	for _, x := range v.Members {
		if x.Left > m.missed {
			m.missed, m.lostDeadline = x.Left, time.Now().Add(lostTime)
		}
		if x.Left == 0 && x.Node != m.w.self.Node {
			m.links[x.Node] = m.w.links.take(x)
		}
	}
	m.w.links.give(links)
	if clear(m.lost); v.Home == m.w.self.Node {
		m.home = coherence.NewHome(*v, before, m, m)
	}
	m.resize(v)
	m.holder.Enter(v)
	m.publish()
	return true
}

// expire freezes the memory if its lease has run out (MAPD2).
func (m *memory) expire() {
	if m.until != 0 && boottime.Exact() >= m.until {
		m.freeze()
	}
	m.fenceIfOverdue()
}

func (m *memory) freeze() {
	m.holder.Freeze()
	m.until, m.epoch, m.held = 0, 0, nil
	m.release(func(*hold) bool { return true })
	m.rejoin()
}

// tick does the periodic work, and returns the time until which programs may access the pages. late means that the shutdown
// deadline has passed, and closes the memory.
func (m *memory) tick(late bool) time.Duration {
	m.expire()
	if m.stopping() && (late || m.until == 0 && time.Since(m.used) > usableLease) {
		m.close("its node stopped before it could save the memory")
		return math.MaxInt64
	}
	m.checkInode()
	m.saveDeferred()
	if m.sweep(sweepLimit); len(m.claims) > 0 && !m.stopping() {
		m.used = time.Now()
	}
	for _, l := range m.links {
		if l.ctx.Err() != nil && m.epoch != 0 {
			m.epoch = 0 // so that a broken link requests only one new epoch
			m.rejoin()
		}
	}
	if m.home != nil && m.epoch != 0 {
		if m.home.ReleaseSpares(); m.home.NeedsNewEpoch() {
			m.epoch = 0
			m.rejoin()
		}
	}
	switch {
	case !m.idle() || m.flushing || m.leaving:
	case m.unlinked && len(m.claims) == 0 && m.epoch != 0 && len(m.links) == 0 && len(m.view.Awaited) == 0:
		m.leaving = true // without saving: the step fails if another node has joined, and otherwise frees the memory
		m.interrupt()
	default:
		m.flushing = true
		m.flush(&flush{n: m.count(), drop: true, then: m.leave})
	}
	m.serve()
	return cmp.Or(m.until, math.MaxInt64)
}

// idle reports whether the node should save its pages and leave. It keeps those of a job, whose heap the leader discards at its end.
func (m *memory) idle() bool {
	return m.stopping() || len(m.claims) == 0 && !(m.jobs && m.unlinked) && (m.closing || m.unlinked || time.Since(m.used) >= idleTime)
}

// stopping reports whether the memory must be left because the node stops. mapd outlives its node for a job's ranks (MAPD5).
func (m *memory) stopping() bool {
	return m.w.leaving.Load() && !(m.jobs && len(m.claims) > 0 && m.w.outlives.Load())
}

// serves reports whether a memory exists and continues to serve programs.
func (m *memory) serves() (does bool) {
	return m != nil && m.do(func() { does = !m.stopping() }) && does
}

// leave runs after an idle memory is flushed. A node remains a member while it has data of a unit with lost pages, unless the
// memory is being closed.
func (m *memory) leave(err error) {
	m.flushing = false
	switch valid, spares := m.holder.Holds(); {
	case !m.idle():
	case valid+spares == 0:
		m.fence("its node stopped")
		m.leaving = true
		m.interrupt()
	case err == nil && m.locked: // the log has everything now, and the next epoch discards the spares
		m.locked, m.holder.KeepSpares = false, false
		m.rejoin()
	case err != nil && (m.closing || m.stopping()):
		go m.do(func() { m.close("its node stopped") }) // deferred, because a message is being handled
	case err != nil:
		m.used, m.unlinked = time.Now(), false // until the next renewal
	}
}

// Step, Save and Load implement coherence.Log.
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
	q.Address, q.Size = m.Address+message.Addr(first)*pageSize, uint64(n)*pageSize
	m.log(q, then)
}

func (m *memory) log(q *message.Message, then func(data []byte)) {
	epoch := m.epoch
	go func() { // bounded, because the home limits its jobs
		ctx, cancel := context.WithTimeout(m.ctx, requestTimeout)
		defer cancel()
		a, err := m.w.cluster.callLeader(ctx, q)
		if err != nil {
			wait.Sleep(ctx, tickInterval) // a new epoch has most likely begun already
		}
		m.do(func() {
			switch {
			case m.epoch != epoch:
			case err != nil:
				m.rejoin()
			default:
				then(a.Data)
			}
		})
	}()
}
