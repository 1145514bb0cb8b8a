//go:build linux

package mapd

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"time"

	"dmalloc/internal/core/grant"
	"dmalloc/internal/sys/boottime"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	// usableLease leaves a second of the lease to take the pages from the programs: MAPD2.
	usableLease = message.MapperLease*time.Millisecond - time.Second
	// idleTime is how long a node keeps a memory without programs.
	idleTime = 10 * time.Second
	// lostTime is how long programs wait for a member that the log has given up, before its pages are a SIGBUS.
	lostTime = 5 * time.Second
)

// membership is where a node stands in a mapping.
type membership struct {
	view         *message.Mapping
	epoch        uint64 // 0: the node is in none
	home         *grant.Home
	links        map[message.NodeID]*link
	turn         uint64
	closing      bool      // somebody waits for the mapping's end
	missed       uint64    // the last epoch in which a member went away
	lostDeadline time.Time // until then it may come back

	joined    bool // false: it has to ask for a new epoch
	flushing  bool // in order to leave
	leaving   bool // it holds nothing, and takes no more programs
	interrupt context.CancelFunc
}

// rejoin asks for a new epoch, which is the cure for whatever was lost on its way.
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

// runMembership joins, renews and leaves, one after the other, until the memory ends.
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

// due is what the log is asked next.
func (m *memory) due() *message.Message {
	me := message.MapStep{Member: m.w.self}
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
		m.until, m.turn = sent+usableLease, news.Turn
		m.closing = slices.ContainsFunc(news.Recalls, func(r message.Recall) bool { return r.Close })
		if m.home != nil {
			m.home.Recall(news.Recalls)
		}
	}
}

// enter begins an epoch. False means that the memory has ended instead.
func (m *memory) enter(v *message.Mapping) bool {
	if since := v.Member(m.w.self.Node).Since; since != m.since {
		if m.holder.Freeze(); m.holder.Wipe() {
			m.close("its node was partitioned, and the loss of its writes was accepted")
			return false
		}
		m.since = since
	}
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
		m.home = grant.NewHome(*v, before, m, m)
	}
	m.resize(v)
	m.holder.Enter(v)
	m.publish()
	return true
}

// expire freezes the memory if its time is over: MAPD2.
func (m *memory) expire() {
	if m.until != 0 && boottime.Exact() >= m.until {
		m.freeze()
	}
}

func (m *memory) freeze() {
	m.holder.Freeze()
	m.until, m.epoch, m.held = 0, 0, nil
	m.release(func(*hold) bool { return true })
	m.rejoin()
}

// tick does what is due, and says until when programs may use the pages. late ends a memory that has not left in time.
func (m *memory) tick(late bool) time.Duration {
	m.expire()
	if m.w.leaving.Load() && (late || m.until == 0 && time.Since(m.used) > usableLease) {
		m.close("its node stopped before it could save the memory")
		return math.MaxInt64
	}
	m.checkInode()
	if m.sweep(sweepLimit); len(m.claims) > 0 && !m.w.leaving.Load() {
		m.used = time.Now()
	}
	for _, l := range m.links {
		if l.ctx.Err() != nil && m.epoch != 0 {
			m.epoch = 0 // so that one break asks for one epoch
			m.rejoin()
		}
	}
	if m.home != nil && m.epoch != 0 {
		if m.home.ReleaseSpares(); m.home.NeedsNewEpoch() {
			m.epoch = 0
			m.rejoin()
		}
	}
	if m.idle() && !m.flushing && !m.leaving {
		m.flushing = true
		m.flush(&flush{n: m.count(), drop: true, then: m.leave})
	}
	m.serve()
	if m.until == 0 {
		return math.MaxInt64
	}
	return m.until
}

func (m *memory) idle() bool {
	return m.w.leaving.Load() || len(m.claims) == 0 && (m.closing || time.Since(m.used) >= idleTime)
}

// leave follows the flush of an idle memory. A node stays as long as it has bytes of a unit with lost pages, unless the memory is to end.
func (m *memory) leave(err error) {
	m.flushing = false
	switch valid, spares := m.holder.Holds(); {
	case !m.idle():
	case valid+spares == 0:
		m.leaving = true
		m.interrupt()
	case err != nil && (m.closing || m.w.leaving.Load()):
		go m.do(func() { m.close("its node stopped") }) // not in the middle of a message
	case err != nil:
		m.used = time.Now()
	}
}

// Step and the next are for grant.Log.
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
	go func() { // the home has a bounded number of jobs
		ctx, cancel := context.WithTimeout(m.ctx, requestTimeout)
		defer cancel()
		a, err := m.w.cluster.callLeader(ctx, q)
		if err != nil {
			wait.Sleep(ctx, tickInterval) // most likely there is a new epoch already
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
