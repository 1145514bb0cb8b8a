package quorum

import (
	"context"
	"maps"
	"slices"

	"dmalloc/internal/core/registers"
	"dmalloc/internal/core/registers/signed"
	"dmalloc/message"
)

// If too many replicas are lost for good, `recover registers` starts a recovery: a membership change that gives up the lost
// members, and copies the newest values that have survived. A node that was given up may return later, with its old epoch and
// its old values. It must not serve these (QUORUM7), and must delete them before it serves a later epoch (QUORUM8).

// Confirm lets the replica serve values (QUORUM7). Call it after passing Learn a directory that records this start of the node,
// because that directory includes every earlier recovery.
func (k *Server) Confirm() { k.confirmed.Store(true) }

// mustDiscard reports whether the store still has registers that a recovery has invalidated (QUORUM8). That is so if the epoch
// on disk is older than the last recovery that left this node out. The caller holds k.mu.
func (k *Server) mustDiscard() bool {
	return k.durableEpoch.Load() < k.replica.Config.Discarded[k.cfg.Self.Node]
}

// checkCurrent refuses a request for a value until Confirm is called. Before that, the replica cannot know whether a recovery
// has left it out.
func (k *Server) checkCurrent(m *message.Message) error {
	switch m.Op {
	case message.REGCONF, message.REGLIARS, message.REGDIGEST: // these involve no values
		return nil
	case message.REGGET:
		if m.RegisterEpoch() == 0 { // only inspects the replica
			return nil
		}
	}

	if k.cfg.AwaitConfirm && !k.confirmed.Load() {
		return message.Errorf(message.Unavailable,
			"node %s has just started, and is waiting for the directory to confirm that it still stores registers; "+
				"this requires a majority of the directory's owners",
			k.cfg.Self.Node)
	}
	return nil
}

var errDiscarding = message.Errorf(message.Unavailable, "the node is deleting its registers from before a recovery")

// copySurviving copies a register whose old replicas have lost their quorum. It takes the newest value that any member has
// listed in tags, and stores it on every member in to.
func (k *Server) copySurviving(
	ctx context.Context,
	id message.RegisterID,
	epoch uint64,
	tags map[message.Member]message.Tag,
	to []message.Member,
) error {
	listers := slices.Collect(maps.Keys(tags))
	// The member with the highest tag.
	holder := slices.MaxFunc(listers, func(a, b message.Member) int { return tags[a].Compare(tags[b]) })
	if k.signing == nil {
		return k.backfill(ctx, id, epoch, holder, to) // fetches the value from holder, and puts it with the same tag
	}

	// With signed registers, verify the value first, because the holder may be lying.
	tag, value, err := k.fetchSigned(ctx, holder, id, epoch)
	if err == nil && tag.Compare(tags[holder]) < 0 {
		err = message.Errorf(message.Forbidden, "it listed %s with tag %s, but returned tag %s", id, tags[holder], tag)
	}
	if err != nil {
		return &badListError{member: holder, err: err}
	}

	q := signed.Request{Op: message.REGSTORE, Register: id, Epoch: epoch}
	q.Record, err = signed.ParseRecord(value)
	if err != nil {
		return err
	}
	for _, m := range to {
		if _, err := k.call(ctx, m.Node, q.Message()); err != nil {
			return err
		}
	}
	k.counts.copied.Add(1)
	return nil
}

// canCopy reports whether the fenced members among a shard's old replicas have every completed write.
func (k *Server) canCopy(old, fenced []message.Member) bool {
	if !registers.Fenced(old, fenced) { // too few to intersect every quorum
		return false
	}
	// With signed registers, some of the fenced members may lie, so it takes a full Byzantine quorum.
	return k.signing == nil || countIn(old, fenced) >= k.quorumSize(old)
}
