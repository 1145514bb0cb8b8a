package owner

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/raftio"
	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/message"
)

// Carrier takes Raft's traffic to other nodes; package transport has it. What it cannot deliver it may
// drop: Raft repeats. A chunk of a snapshot that is not delivered is an error.
type Carrier interface {
	SendRaft(to message.NodeID, incarnation uint64, parts ...[]byte) error // of one payload; they do not change any more
	SendChunk(ctx context.Context, to message.NodeID, incarnation uint64, payload []byte) error
}

// Inbox takes Raft's traffic from other nodes and gives Dragonboat only what it may see. It exists
// before the Host, because the transport does.
type Inbox struct {
	transport atomic.Pointer[raftTransport]
	Refused   atomic.Uint64 // batches and chunks that were dropped as malformed or misdirected
}

// open is where deliveries go, nil if nowhere. The caller holds it open until it calls gate.RUnlock.
func (in *Inbox) acquire() *raftTransport {
	t := in.transport.Load()
	if t == nil || !t.enter() {
		return nil
	}
	return t
}

// HungUp hears that a connection which carried batches to or from a node has ended.
func (in *Inbox) HungUp(node message.NodeID) {
	if t := in.transport.Load(); t != nil {
		t.pacer.connectionLost(node)
	}
}

// Batch takes a batch of Raft messages that arrived from a node. It keeps nothing of the payload.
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
	if err != nil {
		in.Refused.Add(1)
		return
	}
	t.votes.trace(batch.Requests)
	t.pacer.h.detectNewLeaders(batch.Requests)
	if batch.Requests = t.pacer.filterIncoming(nodeAddr{from, incarnation}, batch.Requests); len(batch.Requests) > 0 {
		t.messages(*batch)
	}
}

// Chunk takes a piece of a snapshot; false ends the sender's stream.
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
	return t.chunks(*chunk)
}

// decodeBatch turns the generated decoder's panics on hostile bytes into errors.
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

// factory makes the transport that Dragonboat sees.
type transportFactory struct{ h *Host }

func (f *transportFactory) Create(nh config.NodeHostConfig, messages raftio.MessageHandler, chunks raftio.ChunkHandler) raftio.ITransport {
	h := f.h
	return &raftTransport{owner: h.cfg, guard: h.guard, traffic: h.traffic, votes: h.votes, pacer: h.pacer, cfg: nh, messages: messages, chunks: chunks}
}

// Validate accepts the logical addresses of this cluster's nodes.
func (f *transportFactory) Validate(address string) bool {
	_, _, ok := parseTarget(f.h.cfg.Settings.Cluster, address)
	return ok
}

type raftTransport struct {
	owner    Config
	guard    *leaseGuard
	traffic  *traffic
	votes    *voteTracer
	pacer    *pacer
	cfg      config.NodeHostConfig
	messages raftio.MessageHandler
	chunks   raftio.ChunkHandler

	// Held for reading while something is delivered: Dragonboat takes itself apart behind Close, and what is delivered
	// then meets nothing.
	gate   sync.RWMutex
	closed bool // guarded by gate
}

var _ raftio.ITransport = (*raftTransport)(nil)

// enter reports whether messages can be delivered. If so, the caller must call gate.RUnlock afterward.
//
// Deliveries nest: a message that wakes an idle replica makes the pacer deliver the missed ticks. A nested RLock would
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

// batch is a batch as Dragonboat takes it.
func (t *raftTransport) newBatch(all []pb.Message) pb.MessageBatch {
	return pb.MessageBatch{Requests: all, DeploymentId: t.cfg.GetDeploymentID(), BinVer: raftio.TransportBinVersion}
}

var errMisdirected = errors.New("the message is not addressed to this node, or its sender is not the node that it names")

// check refuses what would make Dragonboat panic or believe a stranger: a batch of another cluster, a
// sender that is not the connection's, kinds of messages that never cross the network.
func (t *raftTransport) validate(from message.NodeID, incarnation uint64, b *pb.MessageBatch) error {
	if b.DeploymentId != t.cfg.GetDeploymentID() {
		return errMisdirected
	}
	var buf [64]byte
	if b.SourceAddress != string(appendTarget(buf[:0], t.owner.Settings.Cluster, from, incarnation)) {
		return errMisdirected
	}
	for i := range b.Requests {
		m := &b.Requests[i]
		if m.Type == pb.RequestVote && m.Hint == m.From {
			t.guard.noteTransfer(m.ShardID, m.Term)
		}
		if !validShard(m.ShardID) || m.From == 0 || m.To == 0 || isLocal(m.Type) {
			return errMisdirected
		}
	}
	return nil
}

// known says whether there can be a group of that number.
func validShard(shard uint64) bool {
	id, _ := splitShard(shard)
	return id <= message.MaxCompany
}

// local says whether a kind of message stays within its node. NoOP does not: with it a replica whose term is greater than its
// leader's, and which therefore hears nothing of it, has the leader step down. Without it that replica would stay behind until
// the leader dies.
func isLocal(t pb.MessageType) bool {
	switch t {
	case pb.LocalTick, pb.Election, pb.LeaderHeartbeat, pb.ConfigChangeEvent, pb.SnapshotStatus,
		pb.Unreachable, pb.CheckQuorum, pb.BatchedReadIndex, pb.SnapshotReceived, pb.LogQuery:
		return true
	}
	_, known := pb.MessageType_name[int32(t)]
	return !known
}

func (t *raftTransport) Name() string { return "dmalloc" }

func (t *raftTransport) Start() error {
	t.pacer.transport.Store(t)
	t.owner.Inbox.transport.Store(t)
	return nil
}

// Close waits for what is being delivered.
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
	n, i, ok := parseTarget(t.owner.Settings.Cluster, address)
	if !ok {
		return nil, message.Errorf(message.Internal, "invalid Raft address %s", address)
	}
	return &connection{ctx, t, sentIndexes{}, nodeAddr{n, i}}, nil
}

type connection struct {
	ctx      context.Context
	t        *raftTransport
	lastSent sentIndexes // of the one goroutine that sends batches
	to       nodeAddr
}

func (c *connection) Close() {}

// SendMessageBatch drops what cannot be sent: an error would make Dragonboat hold the peer back for
// longer than our own reconnecting takes.
func (c *connection) SendMessageBatch(b pb.MessageBatch) error {
	c.t.pacer.observeOutgoing(c.to, b.Requests)
	b.Requests = c.t.pacer.h.deferNotices(c.to, c.t.guard.filter(b.Requests))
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
	c.t.votes.trace(b.Requests)
	_ = c.t.owner.Carrier.SendRaft(c.to.node, c.to.incarnation, parts...)
	return nil
}

func (c *connection) SendChunk(chunk pb.Chunk) error {
	payload, err := chunk.Marshal()
	if err != nil {
		return fmt.Errorf("encode a snapshot chunk: %w", err)
	}
	c.t.traffic.snapshot.Add(uint64(len(payload)))
	return c.t.owner.Carrier.SendChunk(c.ctx, c.to.node, c.to.incarnation, payload)
}
