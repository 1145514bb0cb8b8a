package quorum

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/registers"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A write completes on a quorum, so a replica that was down or slow misses it. This file repairs such replicas in the background
// (anti-entropy). In one exchange with a peer, a node:
//
//  1. compares the digest (a checksum of the tags) of each shard that both replicate;
//  2. compares again after a pause, to skip the shards that are being written;
//  3. lists the peer's registers in the shards that still differ, and fetches those that have a higher tag there.
//
// A shard here is a fixed group of registers that have the same replicas, not a company. A tag is the version of a register's
// value, and the higher tag is the newer one.
//
// With signed registers (k.signing != nil), the peer may be lying, so its replies get extra checks.

const (
	exchangeInterval        = 4 * time.Second        // between exchanges, each with a random peer; ±25% jitter
	startupExchangeInterval = 300 * time.Millisecond // between the exchanges with every peer that follow a start
	quietPeriod             = time.Second            // a shard that is unchanged on both sides for this long is not being written
	signedExchangeTimeout   = time.Minute            // for one exchange; the next one continues with the shards that still differ
	requestTimeout          = 2 * time.Second        // for one request to a peer
)

// catchUp is the anti-entropy loop. It fetches missed writes from one peer at a time. If the node may have been down, it starts
// with every peer in turn. After that, it picks a random peer periodically. Fetched values keep their original tags, so storing
// them is always safe, although sometimes redundant.
func (k *Server) catchUp() {
	var pending []message.Member                                     // the peers to visit next
	mayHaveBeenDown := k.cfg.MustExist || k.cfg.Self.Incarnation > 0 // the node has restarted, with its disk or without
	if mayHaveBeenDown {
		pending = k.peers()
	}

	for {
		delay := startupExchangeInterval
		if len(pending) == 0 {
			delay = exchangeInterval*3/4 + rand.N(exchangeInterval/2)
		}
		select {
		case <-k.ctx.Done():
			return
		case <-time.After(delay):
		}

		if len(pending) == 0 {
			pending = k.peers()
			if len(pending) == 0 {
				continue
			}
			pending = pending[:1] // a random one
		}
		peer := pending[0]
		pending = pending[1:]

		n, err := k.exchange(k.ctx, peer)
		if err != nil && k.ctx.Err() == nil {
			k.cfg.Log.Debug("catch up on registers", "peer", peer, "error", err)
		} else if n > 0 {
			k.cfg.Log.Info("caught up on registers", "peer", peer, "registers", n)
		}
	}
}

// peers returns the members that share a shard with this one, in random order.
func (k *Server) peers() (all []message.Member) {
	place := k.placement()
	for s := range ring.Shards {
		if !place.HasReplica(s, k.cfg.Self) {
			continue
		}
		for _, group := range place.Groups(s) {
			for _, m := range group {
				if m.Node != k.cfg.Self.Node && !slices.Contains(all, m) {
					all = append(all, m)
				}
			}
		}
	}

	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// exchange compares registers with a peer and stores those that are newer there. It returns how many it stored.
func (k *Server) exchange(ctx context.Context, peer message.Member) (int, error) {
	k.counts.exchanges.Add(1)
	differ, err := k.differingShards(ctx, peer, nil) // step 1: nil compares all shards, without a pause
	if err != nil || differ.empty() {
		return 0, err
	}

	// Step 2: compare again, to skip shards that are being written. Their replicas differ constantly, although no write was
	// missed.
	differ, err = k.differingShards(ctx, peer, differ)
	if err != nil || differ.empty() {
		return 0, err
	}

	if k.signing != nil { // a lying peer could list registers forever
		var cancel context.CancelFunc
		ctx, cancel = wait.Within(ctx, signedExchangeTimeout)
		defer cancel()
	}
	return k.pullShards(ctx, peer, differ) // step 3
}

// pullShards pages through a peer's list of the given shards, and fetches every register that is newer there. It returns how many
// it stored.
func (k *Server) pullShards(ctx context.Context, peer message.Member, shards shardSet) (int, error) {
	caught := 0
	var from message.RegisterID
	for more := true; more; {
		const anyEpoch = 0 // a value keeps its tag, so the peer's epoch does not matter
		rows, err := k.fetchRows(ctx, peer, anyEpoch, from, shards)
		if err != nil {
			return caught, err
		}

		for _, row := range rows {
			ownTag, _, _ := k.store.Tag(row.ID())
			if row.Tag.Compare(ownTag) <= 0 {
				continue
			}

			err := k.pullRegister(ctx, peer, row.ID(), row.Tag)
			switch {
			case err == nil:
				caught++
			case message.CodeOf(err) == message.Corrupt, message.CodeOf(err) == message.NotWritten:
				// The peer cannot supply this register, but it may have the others.
				k.cfg.Log.Debug("catch up on a register", "register", row.ID(), "peer", peer, "error", err)
			default:
				return caught, err
			}
		}

		if len(rows) < k.pageRows() { // a page that is not full is the last one
			return caught, nil
		}
		from, more = registers.After(rows[len(rows)-1].ID()) // more is false if no register ID can follow
	}
	return caught, nil
}

// digestPair holds the digest of every shard, on this node and on a peer.
type digestPair struct{ own, theirs []uint64 }

// differingShards returns the shards that this node and peer both replicate and whose digests differ. It serves two steps:
//
//   - In step 1, among is nil. It compares all shards once.
//   - In step 2, among is the result of step 1. It fetches the digests twice, quietPeriod apart, and returns only those of these
//     shards that still differ and have changed on neither side.
func (k *Server) differingShards(ctx context.Context, peer message.Member, among shardSet) (shardSet, error) {
	var before digestPair
	var err error
	if among != nil {
		before, err = k.fetchDigests(ctx, peer)
		if err != nil {
			return nil, err
		}
		select {
		case <-time.After(quietPeriod):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}

	now, err := k.fetchDigests(ctx, peer)
	if err != nil {
		return nil, err
	}

	place := k.placement()
	found := newShardSet()
	for s := range ring.Shards {
		if now.own[s] == now.theirs[s] || !place.HasReplica(s, k.cfg.Self) || !place.HasReplica(s, peer) {
			continue
		}
		if among != nil {
			candidate := among.has(s)
			if !candidate || now.own[s] != before.own[s] || now.theirs[s] != before.theirs[s] {
				continue // it did not differ before, or it is being written
			}
		}
		found.add(s)
	}
	return found, nil
}

// fetchDigests returns the peer's digests together with this node's.
func (k *Server) fetchDigests(ctx context.Context, peer message.Member) (digestPair, error) {
	a, err := k.call(ctx, peer.Node, message.New(message.REGDIGEST))
	if err != nil {
		return digestPair{}, err
	}
	if len(a.Data) != 8*ring.Shards {
		return digestPair{}, message.Errorf(message.Internal,
			"node %s sent a REGDIGEST reply with the invalid size of %d bytes", peer.Node, len(a.Data))
	}

	s := digestPair{own: k.store.Digests(), theirs: make([]uint64, ring.Shards)}
	for i := range s.theirs {
		s.theirs[i] = binary.LittleEndian.Uint64(a.Data[8*i:])
	}
	return s, nil
}

// fetchRows returns one page of a member's registers in the wanted shards, starting at from. If epoch is not 0, the member must
// be in that epoch and have the expected incarnation: the list of another incarnation says nothing about what this one
// acknowledged.
func (k *Server) fetchRows(
	ctx context.Context,
	member message.Member,
	epoch uint64,
	from message.RegisterID,
	want shardSet,
) ([]Row, error) {
	node := member.Node
	m := message.New(message.REGLIST)
	m.SetRegister(from)
	m.Value = uint64(k.pageRows()) // the most rows to return
	m.Data = want                  // a bitmap of the shards to list

	a, err := k.call(ctx, node, m)
	if err != nil {
		return nil, err
	}
	if epoch != 0 && (a.Incarnation() != member.Incarnation || a.RegisterEpoch() != epoch) {
		return nil, message.Errorf(message.Stale,
			"node %s listed its registers as incarnation %d in epoch %d, expected member %s in epoch %d",
			node, a.Incarnation(), a.RegisterEpoch(), member, epoch)
	}

	var rows []Row
	if err := json.Unmarshal(a.Data, &rows); err != nil {
		return nil, fmt.Errorf("decode the register list of node %s: %w", node, err)
	}

	// Check the order, on which paging relies.
	for i, r := range rows {
		outOfOrder := r.ID().Less(from) || (i > 0 && !rows[i-1].ID().Less(r.ID()))
		if outOfOrder || (k.signing != nil && !want.has(ring.Shard(r.ID()))) {
			return nil, message.Errorf(message.Internal, "node %s listed %s out of order or outside the requested shards", node, r.ID())
		}
	}
	return rows, nil
}

// pullRegister fetches a register that a peer has listed with the given tag, and stores it.
func (k *Server) pullRegister(
	ctx context.Context,
	peer message.Member,
	id message.RegisterID,
	listed message.Tag,
) error {
	get := k.fetchValue
	if k.signing != nil {
		get = k.fetchSigned
	}
	epoch := k.Registers().Epoch
	tag, value, err := get(ctx, peer, id, epoch)
	if err != nil {
		return err
	}
	// A replica's tag never decreases, so a peer that returns a lower one than it has listed is lying.
	if k.signing != nil && tag.Compare(listed) < 0 {
		return message.Errorf(message.Forbidden, "node %s listed %s with tag %s, but returned tag %s", peer.Node, id, listed, tag)
	}

	stored := make(chan error, 1)
	k.mu.RLock()
	// A value that was fetched before a recovery excluded this node must not be stored afterward (QUORUM8). Discarded has the
	// epoch of the last such recovery.
	if epoch < k.replica.Config.Discarded[k.cfg.Self.Node] {
		stored <- errDiscarding
	} else {
		k.store.Put(id, tag, value, func(err error) { stored <- err })
	}
	k.mu.RUnlock()

	select {
	case err = <-stored:
		if err == nil {
			k.counts.caughtUp.Add(1)
		}
	case <-ctx.Done():
		err = ctx.Err()
	}
	return err
}

// fetchValue returns a member's tag and complete value for a register.
func (k *Server) fetchValue(
	ctx context.Context,
	peer message.Member,
	id message.RegisterID,
	epoch uint64,
) (message.Tag, []byte, error) {
	m := message.New(message.REGGET)
	m.SetRegister(id)
	m.Size = message.MaxData // include the value, whatever its size
	m.SetReplica(epoch, peer.Incarnation)
	a, err := k.call(ctx, peer.Node, m)
	if err != nil {
		return message.Tag{}, nil, err
	}

	if a.Tag().IsZero() || a.Size != uint64(len(a.Data)) {
		return message.Tag{}, nil, message.Errorf(message.NotWritten, "node %s has no value for %s", peer.Node, id)
	}
	return a.Tag(), a.Data, nil
}

// call sends a request to a node, and waits at most requestTimeout. If the reply reports a failure, call returns that as the
// error.
func (k *Server) call(ctx context.Context, node message.NodeID, m *message.Message) (*message.Message, error) {
	ctx, cancel := wait.Within(ctx, requestTimeout)
	defer cancel()
	m.Length = message.KnowsLayouts // a node of the previous release requires this marker
	a, err := k.cfg.Ask.Ask(ctx, node, m)
	if err == nil {
		err = a.Err()
	}
	if err != nil {
		return nil, fmt.Errorf("%s request to node %s: %w", m.Op, node, err)
	}
	return a, nil
}
