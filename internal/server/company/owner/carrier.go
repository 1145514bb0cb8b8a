package owner

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/raftio"
	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/core/observe/trace"
	"dmalloc/internal/server/company/owner/catchup"
	"dmalloc/message"
)

// This file replaces Dragonboat's network transport, so that Raft's traffic uses the node's own connections. Outgoing messages
// pass through connection to a Sender, and incoming ones through Inbox to Dragonboat. On both paths, other parts of this package
// inspect the messages and drop some of them, which Raft treats as message loss.
//
// The code reaches the Host through the tick scheduler, as scheduler.h. The calls of its tracer only record events for users who
// watch Raft.

// Sender sends Raft's traffic to other nodes. Package transport implements it. It may drop a batch that it cannot deliver,
// because Raft retransmits. It must return an error for a snapshot chunk that it cannot deliver.
type Sender interface {
	// SendRaft sends one payload, which consists of the parts. They are never modified afterward.
	SendRaft(to message.NodeID, incarnation uint64, parts ...[]byte) error
	SendChunk(ctx context.Context, to message.NodeID, incarnation uint64, payload []byte) error
}

// Inbox receives Raft's traffic from other nodes, validates it and passes it to Dragonboat. It is separate from the Host because
// the transport needs it before the Host exists.
type Inbox struct {
	transport atomic.Pointer[raftTransport]
	Refused   atomic.Uint64 // batches and chunks that were dropped as malformed or misdirected
}

// acquire returns the transport to deliver to, or nil if none is open. It locks the transport's gate for reading, which keeps the
// transport open. The caller must call gate.RUnlock on a non-nil result.
func (in *Inbox) acquire() *raftTransport {
	t := in.transport.Load()
	if t == nil || !t.enter() {
		return nil
	}
	return t
}

// ConnectionLost reports that a connection that carried Raft batches to or from a node has closed.
func (in *Inbox) ConnectionLost(node message.NodeID) {
	if t := in.transport.Load(); t != nil {
		t.scheduler.h.tracer.Local(trace.Disconnect, 0, 0, 0, node)
		t.scheduler.connectionLost(node)
	}
}

// Batch delivers a batch of Raft messages from a node. It does not retain the payload.
func (in *Inbox) Batch(from message.NodeID, incarnation uint64, payload []byte) {
	t := in.acquire()
	if t == nil {
		return
	}
	defer t.gate.RUnlock()

	batch, err := decodeBatch(payload)
	if err == nil {
		err = t.validate(from, incarnation, batch)
	}
	var greeted *greeting
	if err == nil {
		greeted, err = decodeGreeting(payload)
	}
	if err != nil {
		in.Refused.Add(1)
		return
	}

	h := t.scheduler.h
	if greeted != nil && !h.receiveGreeting(nodeAddr{from, incarnation}, greeted) { // either node's files are an old copy (OWNER26)
		return
	}
	if h.diverged(batch.Requests) { // the leader's log contradicts ours, so the node is exiting (OWNER19)
		return
	}
	t.observe(trace.Received, from, batch.Requests)
	h.detectNewLeaders(batch.Requests) // a deposed leader on this node steps down before Raft sees the messages (OWNER18)

	// Under the fault `raft hold`, a step can wait for a message to arrive, so noteArrivals counts the messages once Raft has got
	// them. It must count those that the filters below remove too, and therefore gets a copy.
	var arrived []pb.Message
	if h.held.Load() != nil {
		arrived = withoutIdleHeartbeats(slices.Clone(batch.Requests))
	}

	batch.Requests = filterMessages(batch.Requests, h.admit)
	// The tick scheduler wakes idle replicas, and consumes the idle heartbeats, which Raft does not know.
	batch.Requests = t.scheduler.filterIncoming(nodeAddr{from, incarnation}, batch.Requests)
	if len(batch.Requests) > 0 {
		t.messages(*batch)
	}
	h.noteArrivals(from, arrived)
}

// admit lets the receiving replica inspect an incoming message, and reports whether Raft gets that message.
func (h *Host) admit(m *pb.Message) bool {
	r := h.findReplica(m.ShardID, m.To)
	if r == nil { // no such replica runs here; Dragonboat deals with the message
		return true
	}
	if !h.mayReceive(m) { // OWNER27
		return false
	}
	if r.aged.Load() { // the user has run `raft timeout` during a hold, so Raft must not ignore vote requests
		r.admitAged(m)
	}

	// Only the first matching case applies. Two of them can drop the message; the others take note of it, or trim it.
	switch {
	case m.Type == pb.Quiesce && r.Held(): // a held replica ignores idle heartbeats
		return false
	case confirmsRead(m): // a follower's reply to the heartbeat of a ReadIndex, which also offers a lease
		offeredLeaseMS := m.LogTerm // OWNER20
		r.offers.add(offeredLeaseMS)
	case m.Type == pb.Propose: // a follower has forwarded a membership change (OWNER16), which ends the lease (OWNER22)
		r.memberChanges.Add(1)
	case m.Type == pb.Replicate:
		// Flow control: Admit strips the entries if this follower is catching up and has too many left to apply.
		r.machine.backlog.Admit(m, r.machine.applied.Load())
	case m.Type == pb.ReplicateResp && r.Leads():
		// A rejection says where the follower's log ends. If that is far behind, Raft must not learn it until the log has been
		// compacted. Raft then sends a snapshot, which delays the company's writes less than sending a long log would.
		followerLastIndex := m.Hint
		if m.Reject && !r.compactForFollower(followerLastIndex) {
			return false
		}
		r.machine.lagging.Responded(m, r.machine.applied.Load()) // tracks which entries the follower still needs
	}
	return true
}

// Chunk delivers a chunk of a snapshot. A result of false aborts the sender's stream.
func (in *Inbox) Chunk(from message.NodeID, incarnation uint64, payload []byte) bool {
	t := in.acquire()
	if t == nil {
		return false
	}
	defer t.gate.RUnlock()

	chunk, err := decodeChunk(payload)
	if err != nil || chunk.DeploymentId != t.cfg.GetDeploymentID() || !validShard(chunk.ShardID) {
		in.Refused.Add(1)
		return false
	}

	t.scheduler.h.tracer.Chunk(trace.Received, from, t.owner.Node, chunk)
	if chunk.ChunkId > 0 { // report the progress of a snapshot that has several chunks
		id, _ := splitShard(chunk.ShardID)
		bytesPerChunk := chunk.FileSize / max(1, chunk.ChunkCount)
		t.scheduler.h.meter.Advance(catchup.Receiving, id, bytesPerChunk*(chunk.ChunkId+1))
	}
	if chunk.IsLastChunk() { // for a hold, the complete snapshot counts as one message
		defer t.scheduler.h.noteArrivals(from, []pb.Message{{ShardID: chunk.ShardID}})
		t.scheduler.h.noteCopy(from, chunk)
	}
	return t.chunks(*chunk)
}

// observe sees every Raft message that Dragonboat sends to a peer, or is about to receive from one. It must not block.
func (t *raftTransport) observe(way trace.Way, peer message.NodeID, batch []pb.Message) {
	t.votes.trace(batch)                           // for Config.OnVote
	t.scheduler.h.record(batch, way == trace.Sent) // for the election history and for Inspect
	t.scheduler.h.tracer.Messages(way, peer, batch)
}

// decodeBatch decodes a batch. The generated decoder may panic on malformed input, which decodeBatch turns into an error.
func decodeBatch(payload []byte) (b *pb.MessageBatch, err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("decode a Raft batch: %v", r)
		}
	}()
	b = new(pb.MessageBatch)
	err = b.Unmarshal(payload)
	return b, err
}

// decodeChunk is like decodeBatch, for a chunk of a snapshot.
func decodeChunk(payload []byte) (c *pb.Chunk, err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("decode a snapshot chunk: %v", r)
		}
	}()
	c = new(pb.Chunk)
	err = c.Unmarshal(payload)
	return c, err
}

// transportFactory creates the transport that Dragonboat uses.
type transportFactory struct{ h *Host }

func (f *transportFactory) Create(
	nh config.NodeHostConfig,
	// Dragonboat passes the two functions through which it receives messages and chunks.
	messages raftio.MessageHandler,
	chunks raftio.ChunkHandler,
) raftio.ITransport {
	h := f.h
	return &raftTransport{
		owner:     h.cfg,
		guard:     h.guard,
		traffic:   h.traffic,
		votes:     h.votes,
		scheduler: h.scheduler,
		cfg:       nh,
		messages:  messages,
		chunks:    chunks,
	}
}

// Validate accepts the logical addresses of this cluster's nodes.
func (f *transportFactory) Validate(address string) bool {
	_, _, ok := parseTarget(f.h.cfg.Settings.Cluster, address)
	return ok
}

// raftTransport implements Dragonboat's transport interface on top of a Sender and an Inbox.
type raftTransport struct {
	owner     Config // the Host's configuration
	guard     *leaseGuard
	traffic   *traffic
	votes     *voteTracer
	scheduler *tickScheduler
	cfg       config.NodeHostConfig // Dragonboat's configuration
	messages  raftio.MessageHandler // passes a batch to Dragonboat
	chunks    raftio.ChunkHandler   // passes a chunk of a snapshot to Dragonboat

	// gate is held for reading during a delivery. Dragonboat tears itself down once Close returns, so no delivery may still be
	// running then.
	gate   sync.RWMutex
	closed bool // guarded by gate
}

var _ raftio.ITransport = (*raftTransport)(nil)

// enter reports whether messages can be delivered. If so, the caller must call gate.RUnlock afterward.
//
// Deliveries nest: a message that wakes an idle replica makes the tick scheduler deliver the missed ticks. A nested RLock would
// deadlock with a waiting Close, so enter fails as soon as Close has begun.
func (t *raftTransport) enter() bool {
	if !t.gate.TryRLock() {
		return false
	}
	if t.closed {
		t.gate.RUnlock()
		return false
	}
	return true
}

// newBatch wraps messages in a batch that Dragonboat accepts.
func (t *raftTransport) newBatch(all []pb.Message) pb.MessageBatch {
	return pb.MessageBatch{Requests: all, DeploymentId: t.cfg.GetDeploymentID(), BinVer: raftio.TransportBinVersion}
}

var errMisdirected = errors.New("the message is not addressed to this node, or its sender is not the node that it names")

// validate rejects a batch that would make Dragonboat panic or trust the wrong sender: one from another cluster, one whose source
// is not the connection's peer, or one with a message type that never crosses the network. It also tells the lease guard about
// leadership transfers.
func (t *raftTransport) validate(from message.NodeID, incarnation uint64, b *pb.MessageBatch) error {
	if b.DeploymentId != t.cfg.GetDeploymentID() {
		return errMisdirected
	}
	var buf [64]byte
	peerAddress := appendTarget(buf[:0], t.owner.Settings.Cluster, from, incarnation)
	if b.SourceAddress != string(peerAddress) {
		return errMisdirected
	}

	for i := range b.Requests {
		m := &b.Requests[i]
		if !validShard(m.ShardID) || m.From == 0 || m.To == 0 || isLocal(m.Type) {
			return errMisdirected
		}
		if m.Type == pb.RequestVote && isFromTransferTarget(m) {
			t.guard.noteTransfer(m.ShardID, m.Term)
		}
	}
	return nil
}

// validShard reports whether a shard ID can belong to a company.
func validShard(shard uint64) bool {
	id, _ := splitShard(shard)
	return id <= message.MaxCompany
}

// isLocal reports whether a message type is unknown or must not cross the network. NoOP may cross it. A replica whose term is
// higher than its leader's ignores that leader, and sends NoOP to make it step down. Without NoOP, the replica would lag until
// the leader died.
func isLocal(t pb.MessageType) bool {
	switch t {
	case pb.LocalTick, pb.Election, pb.LeaderHeartbeat, pb.ConfigChangeEvent, pb.SnapshotStatus,
		pb.Unreachable, pb.CheckQuorum, pb.BatchedReadIndex, pb.LogQuery:
		return true
	}
	_, known := pb.MessageType_name[int32(t)]
	return !known
}

// isNeeded is false for SnapshotReceived, with which a follower confirms a snapshot. Dragonboat would only turn it into a status
// that waits for days (ticks.go).
func isNeeded(m *pb.Message) bool { return m.Type != pb.SnapshotReceived }

func (t *raftTransport) Name() string { return "dmalloc" }

// Start makes the transport available to the tick scheduler and the Inbox, which both deliver messages through it.
func (t *raftTransport) Start() error {
	t.scheduler.transport.Store(t)
	t.owner.Inbox.transport.Store(t)
	return nil
}

// Close waits for the deliveries in progress.
func (t *raftTransport) Close() error {
	t.gate.Lock()
	t.closed = true
	t.gate.Unlock()
	t.owner.Inbox.transport.CompareAndSwap(t, nil)
	return nil
}

func (t *raftTransport) GetConnection(_ context.Context, address string) (raftio.IConnection, error) {
	return t.connect(context.Background(), address)
}

func (t *raftTransport) GetSnapshotConnection(ctx context.Context, address string) (raftio.ISnapshotConnection, error) {
	return t.connect(ctx, address)
}

func (t *raftTransport) connect(ctx context.Context, address string) (*connection, error) {
	node, incarnation, ok := parseTarget(t.owner.Settings.Cluster, address)
	if !ok {
		return nil, message.Errorf(message.Internal, "invalid Raft address %s", address)
	}
	return &connection{ctx: ctx, t: t, lastSent: sentIndexes{}, to: nodeAddr{node, incarnation}}, nil
}

// connection sends Dragonboat's messages and snapshots to one node.
type connection struct {
	ctx      context.Context
	t        *raftTransport
	lastSent sentIndexes // for the traffic counters; used only by the goroutine that sends batches
	to       nodeAddr
}

func (c *connection) Close() {}

// SendMessageBatch silently drops a batch that cannot be sent. After an error, Dragonboat would back off from the peer for longer
// than the Sender needs to reconnect.
func (c *connection) SendMessageBatch(b pb.MessageBatch) error {
	b.Requests = filterMessages(b.Requests, isNeeded)
	// A held replica's messages are already in the queue of its hold, so these copies are discarded.
	b.Requests = c.t.scheduler.h.withoutHeld(b.Requests)
	c.t.scheduler.observeOutgoing(c.to, b.Requests)
	b.Requests = filterMessages(b.Requests, c.t.scheduler.h.maySend) // OWNER27
	b.Requests = filterMessages(b.Requests, c.allow)
	// Messages that only announce a commit index may wait for the next entry (notices.go).
	b.Requests = c.t.scheduler.h.deferNotices(c.to, b.Requests)
	if len(b.Requests) == 0 {
		return nil
	}

	parts, err := encodeParts(&b)
	if err != nil {
		return fmt.Errorf("encode a Raft batch: %w", err)
	}

	size := 0
	for _, p := range parts {
		size += len(p)
	}
	c.t.traffic.count(c.lastSent, b.Requests, size)
	c.t.observe(trace.Sent, c.to.node, b.Requests)
	_ = c.t.scheduler.h.sendBatch(c.to, parts...)
	return nil
}

// allow reports whether the lease guard lets a message pass. The guard withholds, above all, votes that would break a promise.
func (c *connection) allow(m *pb.Message) bool {
	ok := !c.t.scheduler.h.campaignsWithdrawn(m) && c.t.guard.allow(m)
	if !ok {
		c.t.scheduler.h.tracer.Messages(trace.Withheld, c.to.node, []pb.Message{*m})
	}
	return ok
}

// SendChunk sends one chunk of a snapshot. Under the fault `raft hold`, it first waits until the user delivers the snapshot.
func (c *connection) SendChunk(chunk pb.Chunk) error {
	payload, err := chunk.Marshal()
	if err != nil {
		return fmt.Errorf("encode a snapshot chunk: %w", err)
	}

	if r := c.t.scheduler.h.findReplica(chunk.ShardID, chunk.From); r != nil {
		if r.machine.withdrawn() { // its snapshot may be damaged too, and would replace the follower's intact state
			return r.machine.errWithdrawn()
		}
		if err := r.awaitSnapshotStep(c.ctx, chunk.ReplicaID); err != nil {
			return err
		}
		// Tell the compaction of the log (compact.go) that a follower is receiving a snapshot.
		r.machine.lagging.sent.Store(true) // so compactForFollower need not take another one
		r.machine.lagging.Sending(&chunk)  // so the log keeps the entries that follow it
	}

	c.t.traffic.snapshot.Add(uint64(len(payload)))
	c.t.scheduler.h.tracer.Chunk(trace.Sent, c.t.owner.Node, c.to.node, &chunk)
	return c.t.owner.Carrier.SendChunk(c.ctx, c.to.node, c.to.incarnation, payload)
}
