package owner

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/core/observe/trace"
	"dmalloc/internal/core/stepping"
	"dmalloc/internal/server/company/owner/raftpeek"
	"dmalloc/message"
)

// hold is the state of a replica under the injected fault `raft hold`; package stepping has the overview. The replica gets no
// ticks, and its outgoing messages wait in a queue until the user delivers or drops them.
//
// Dragonboat passes each outgoing message both to the log, as part of an update, and to the transport. The hold queues the
// message when the log has saved the update (capture), because that happens in a fixed order. It discards the transport's copy
// (withoutHeld).
//
// The lease guard (leaseguard.go) filters Raft's messages to keep leader leases safe. It sees each message before it is
// queued, so the queue acts only as a part of the network (STEPPING1).
//
//	Raft ─▶ capture ─▶ lease guard ─▶ pending ─▶ take ─┬─▶ transmit   the user delivers the message
//	                                                   └─▶ discard    the user drops it
//
// step.go executes the user's steps. A snapshot is special, because Dragonboat sends it by itself, outside the queue. The queue
// holds only its message, and Dragonboat waits in awaitSnapshotStep until transmit or discard tells it the user's decision.
type hold struct {
	mu       sync.Mutex     // guards the fields below
	released bool           // the hold has ended
	pending  []*heldMessage // the queue, oldest first
	bytes    int            // the size of the log entries in pending
	nextID   uint64         // the ID, as the user sees it, that step.go gives to the next message
	// beats is set during a step that causes heartbeats, and lets them and their replies into the queue. At other times they are
	// dropped, because they were already under way when the hold began, or only confirm a read.
	beats     bool                      // heartbeats may be queued
	arrived   map[message.NodeID]uint64 // the number of messages received, by sender
	snapshots map[uint64]chan bool      // by replica ID: whether Dragonboat may send the snapshot that it has begun

	// The numbers of lost messages:
	overflow uint64 // the queue was full
	withheld uint64 // the lease guard dropped them
	cut      uint64 // an injected network fault dropped them
}

// heldMessage is a message in the queue of a hold.
type heldMessage struct {
	raftlog.Message            // the message as the user sees it, with node IDs in From and To
	m               pb.Message // Dragonboat's message, with replica IDs in From and To
	to              nodeAddr
	size            int       // bytes of its entries
	sent            int       // attempts to transmit it
	snapshot        chan bool // receives the decision whether to send; capacity 1; nil unless m is a snapshot
}

// Hold puts this node's replica of a company on hold, now or when it starts, and ends the hold of any other replica. If id is
// nil, no replica is held.
func (h *Host) Hold(id *message.CompanyID) {
	h.holdMu.Lock()
	defer h.holdMu.Unlock()
	h.held.Store(id)
	for _, r := range h.Replicas() {
		r.setHeld(h.holds(r.shard()))
	}
}

// holds reports whether a shard belongs to the held company. A shard is Dragonboat's ID of a Raft group, which combines the
// company's ID and its generation.
func (h *Host) holds(shard uint64) bool {
	held := h.held.Load()
	id, _ := splitShard(shard)
	return held != nil && *held == id
}

// Held reports whether the replica is under the fault `raft hold`.
func (r *Replica) Held() bool { return r.hold.Load() != nil }

// setHeld begins or ends a hold. A hold counts as a pending request (beginRequest), which keeps the replica from going idle. An
// idle replica would get all the ticks that it has missed when the hold ends.
func (r *Replica) setHeld(on bool) {
	if on {
		r.beginHold()
	} else {
		r.endHold()
	}
}

// beginHold starts a hold, unless the replica already has one.
func (r *Replica) beginHold() {
	x := &hold{arrived: map[message.NodeID]uint64{}, snapshots: map[uint64]chan bool{}}
	if !r.hold.CompareAndSwap(nil, x) {
		return
	}

	begun := r.holdBegins.Swap(new(make(chan struct{})))
	close(*begun) // interrupts each ReadIndex in progress
	r.writes.setHeld(true)
	r.beginRequest()
}

// endHold ends the hold, if there is one, and sends the messages that are still queued.
func (r *Replica) endHold() {
	x := r.hold.Swap(nil)
	if x == nil {
		return
	}

	x.mu.Lock()
	pending := x.pending
	x.pending = nil
	x.released = true // capture, which may still have x, queues nothing more
	x.mu.Unlock()

	for _, p := range pending {
		_ = r.transmit(p) // like any Raft message, it may be lost
	}
	r.writes.setHeld(false)
	r.endRequest(false) // ends the beginRequest of beginHold; false: it was not a heavy request
}

// withoutHeld removes the messages of the held company from those that are about to be sent.
func (h *Host) withoutHeld(all []pb.Message) []pb.Message {
	if h.held.Load() == nil {
		return all
	}
	return filterMessages(all, func(m *pb.Message) bool { return !h.holds(m.ShardID) })
}

// capture queues the messages of an update that has been saved, if the replica is held.
func (r *Replica) capture(all []pb.Message) {
	x := r.hold.Load()
	h := r.host
	if x == nil {
		return
	}

	var fresh []*heldMessage
	for _, m := range all {
		if p := r.newHeldMessage(m); p != nil {
			fresh = append(fresh, p)
		}
	}
	// Raft broadcasts in the order of a map, which is random. Sort by recipient, so that the queue's order is repeatable.
	slices.SortStableFunc(fresh, func(a, b *heldMessage) int { return cmp.Compare(a.To, b.To) })

	x.mu.Lock()
	defer x.mu.Unlock()
	for _, p := range fresh {
		// Dragonboat sends a snapshot by itself, and waits in awaitSnapshotStep for the user's decision on this channel.
		if p.m.Type == pb.InstallSnapshot && !x.released {
			p.snapshot = make(chan bool, 1)
			x.snapshots[p.m.To] = p.snapshot
		}

		isHeartbeat := p.m.Type == pb.Heartbeat || p.m.Type == pb.HeartbeatResp
		switch { // the order matters: the guard records each message that it allows, so it must not see an ignored one
		case x.released, isHeartbeat && !x.beats: // ignored
		case !h.guard.allow(&p.m):
			x.withheld++
			h.tracer.Messages(trace.Withheld, p.To, []pb.Message{p.m})
		case x.isFullFor(p):
			x.overflow++
			r.discard(p)
		default:
			x.pending = append(x.pending, p)
			x.bytes += p.size
		}
	}
}

// newHeldMessage prepares a message for the queue. It returns nil if the recipient's node is unknown, or if traces omit such
// messages.
func (r *Replica) newHeldMessage(m pb.Message) *heldMessage {
	h := r.host
	node, known := h.nodeOf(r.ID, m.To)
	event := h.tracer.Describe(&m) // the message as traces show it
	if !known || event.Kind == "" {
		return nil
	}

	event.From, event.To = h.cfg.Node, node
	switch event.Kind { // a heartbeat that confirms a read is shown like any other
	case trace.Confirm:
		event.Kind = trace.Heartbeat
	case trace.ConfirmAck:
		event.Kind = trace.HeartbeatAck
	}

	m.Entries = slices.Clone(m.Entries) // Dragonboat reuses the slice, but not the commands
	p := &heldMessage{
		Message: stepping.MessageOf(event),
		m:       m,
		to:      nodeAddr{node, h.cfg.IncarnationOf(node)},
	}
	for _, entry := range m.Entries {
		p.size += len(entry.Cmd)
	}
	return p
}

// isFullFor reports whether the queue has no space for p. A single message may exceed the limit for bytes. x.mu is held.
func (x *hold) isFullFor(p *heldMessage) bool {
	tooMany := len(x.pending) >= stepping.MaxPending
	tooLarge := x.bytes > 0 && x.bytes+p.size > stepping.MaxPendingBytes
	return tooMany || tooLarge
}

// take removes a message from the queue. It returns nil if there is no such message.
func (x *hold) take(id uint64) *heldMessage {
	x.mu.Lock()
	defer x.mu.Unlock()

	i := slices.IndexFunc(x.pending, func(p *heldMessage) bool { return p.ID == id })
	if i < 0 {
		return nil
	}
	p := x.pending[i]
	x.pending = slices.Delete(x.pending, i, i+1)
	x.bytes -= p.size
	return p
}

// transmit sends a message that was queued. An error means that nothing was sent.
func (r *Replica) transmit(p *heldMessage) error {
	t := r.host.scheduler.transport.Load()
	if p.snapshot != nil {
		p.snapshot <- true // lets Dragonboat proceed: see awaitSnapshotStep
		return nil
	}

	b := t.newBatch([]pb.Message{p.m})
	b.SourceAddress = t.cfg.RaftAddress
	parts, err := encodeParts(&b)
	if err != nil {
		return err
	}

	p.sent++
	if p.sent == 1 { // further attempts must not be recorded again
		t.scheduler.observeOutgoing(p.to, b.Requests)
		t.observe(trace.Sent, p.To, b.Requests)
	}
	return r.host.sendBatch(p.to, parts...)
}

// discard drops a message that was queued. The trace shows it as sent and then dropped, like a message that the network has
// lost.
func (r *Replica) discard(p *heldMessage) {
	if p.snapshot != nil {
		p.snapshot <- false
	}
	if r.host.tracer.On() {
		r.host.tracer.Between(trace.Sent, p.From, p.To, []pb.Message{p.m})
		r.host.tracer.Between(trace.Dropped, p.From, p.To, []pb.Message{p.m})
	}
}

var errSnapshotDropped = errors.New("the snapshot was dropped during a hold")

// awaitSnapshotStep waits until the user has delivered or dropped the snapshot that is queued for the replica to. It returns an
// error if the snapshot must not be sent. Without a hold, it returns nil at once.
func (r *Replica) awaitSnapshotStep(ctx context.Context, to uint64) error {
	var decision chan bool
	r.withHold(func(x *hold) {
		decision = x.snapshots[to]
		delete(x.snapshots, to)
	})
	if decision == nil {
		return nil
	}

	select {
	case send := <-decision:
		if send {
			return nil
		}
	case <-ctx.Done():
	case <-r.stopped:
	}
	return errSnapshotDropped
}

// withHold calls f with the replica's hold locked, if it has one.
func (r *Replica) withHold(f func(*hold)) {
	if x := r.hold.Load(); x != nil {
		x.mu.Lock()
		defer x.mu.Unlock()
		f(x)
	}
}

// admitAged handles a message for an aged replica: one that, by `raft timeout`, acts as if an election timeout had passed. A replica
// stays aged, even after the hold, until it hears from a leader.
//
// Raft ignores vote requests until it has had an election timeout of ticks without hearing from a leader. Giving it those ticks
// could start an election of its own. So admitAged instead marks the request as part of a leadership transfer, which Raft does
// not ignore. The lease guard has already seen the unmarked request, so it still keeps its promise by the real clock.
func (r *Replica) admitAged(m *pb.Message) {
	s, _ := raftpeek.Read(r.host.nh, r.shard())
	fromLeader := (m.Type == pb.Heartbeat || m.Type == pb.Replicate) && m.Term >= s.Term
	switch {
	case s.Role == raftlog.Leader, fromLeader:
		r.aged.Store(false)
	case m.Type == pb.RequestPreVote, m.Type == pb.RequestVote:
		m.Hint = m.From // the mark of a leadership transfer
	}
}

// noteArrivals counts the messages that a held replica has received from a node. Raft must already have them in its queue. The
// step Await (step.go) waits for this count to grow.
func (h *Host) noteArrivals(from message.NodeID, all []pb.Message) {
	h.eachHeld(all, func(x *hold) { x.arrived[from]++ })
}

// eachHeld calls f for each message of the held company, with the hold of its replica on this node locked.
func (h *Host) eachHeld(all []pb.Message, f func(*hold)) {
	id := h.held.Load()
	if id == nil {
		return
	}
	for i := range all {
		if r := h.Replica(*id); r != nil && r.shard() == all[i].ShardID {
			r.withHold(f)
		}
	}
}
