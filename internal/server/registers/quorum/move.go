package quorum

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/registers"
	"dmalloc/message"
)

// When the membership changes, some shards get new replicas, which do not have their registers yet. The directory begins the
// change (REGCHANGE) with a configuration that has both the old and the new members, and ends it (REGDONE) after Move has run:
//
//  1. Move sends that configuration to all members. Those that store it are "fenced": they reject requests of older epochs.
//  2. It checks that every moving shard has enough fenced replicas. The old ones must intersect every quorum, so that together
//     they have every completed write, and the new ones must be a quorum.
//  3. It merges the register lists of the fenced members, and copies the newest value of each register to the new replicas.
//
// For a moving shard, Placement.Groups returns two groups: the old replicas at index 0, and the new ones at index 1.

const maxConcurrentCopies = 16 // registers in flight, each of up to 1 MiB

// Move performs the steps of a membership change between REGCHANGE and REGDONE: it fences the old epoch, and copies the moving
// registers to their new replicas. It is idempotent, and any node may run it. Once it returns nil, the caller may send REGDONE to
// the directory.
func (k *Server) Move(ctx context.Context, config message.Registers) error {
	place := ring.Place(config)
	moving := newShardSet()
	for s := range ring.Shards {
		if place.Moving(s) {
			moving.add(s)
		}
	}

	fenced, err := k.fence(ctx, config)
	if err != nil {
		return err
	}

	// Steps 2 and 3. The loop repeats only for signed registers.
	for {
		if err := k.checkQuorums(place, moving, fenced, config.Lost); err != nil {
			return err
		}
		err = k.copyMoving(ctx, config, place, moving, fenced)
		if k.signing == nil || ctx.Err() != nil {
			return err
		}

		// With signed registers, one member's bad list must not stop the move. Try again without that member (QUORUM6).
		var bad *badListError
		if !errors.As(err, &bad) {
			return err
		}
		k.cfg.Log.Warn("excluding a member from the register move", "error", err)
		fenced = slices.DeleteFunc(fenced, func(m message.Member) bool { return m == bad.member })
	}
}

// checkQuorums returns an error unless the fenced members include enough old and new replicas of every moving shard. lost lists
// the members that a recovery gives up. In a recovery, it is also enough if all old replicas that are not lost are fenced.
func (k *Server) checkQuorums(place *ring.Placement, moving shardSet, fenced, lost []message.Member) error {
	accounted := slices.Concat(fenced, lost)
	for s := range ring.Shards {
		if !moving.has(s) {
			continue
		}

		old := place.Groups(s)[0]
		next := place.Groups(s)[1]
		// The fenced old replicas must have every completed write (canCopy), unless all the others are given up as lost.
		if !k.canCopy(old, fenced) && countIn(old, accounted) < len(old) {
			return message.Errorf(message.Unavailable,
				"cannot move the registers yet: too few of the current replicas of shard %d are reachable (%s); "+
					"revive one of them, or run `recover registers` if they are lost",
				s, formatGroups([][]message.Member{old}))
		}
		if countIn(next, fenced) < k.quorumSize(next) {
			return message.Errorf(message.Unavailable,
				"cannot move the registers yet: too few of the new replicas of shard %d are reachable (%s); revive one of them",
				s, formatGroups([][]message.Member{next}))
		}
	}
	return nil
}

// countIn returns how many members of group are also in among.
func countIn(group, among []message.Member) int {
	n := 0
	for _, m := range group {
		if slices.Contains(among, m) {
			n++
		}
	}
	return n
}

// fence sends a configuration to all of its current and next members, and returns those that have made it durable. These members
// reject requests of older epochs from then on.
func (k *Server) fence(ctx context.Context, config message.Registers) ([]message.Member, error) {
	var (
		mu     sync.Mutex
		wg     sync.WaitGroup
		fenced []message.Member
		newest uint64 // the highest epoch that a member reported
	)
	members := registers.Groups{config.Members, config.Next}.Members()
	for _, member := range members {
		wg.Go(func() {
			m := message.New(message.REGCONF)
			m.Data = message.JSON(config)
			a, err := k.call(ctx, member.Node, m)
			if err != nil {
				return
			}

			mu.Lock()
			defer mu.Unlock()
			if k.signing == nil { // a liar could claim a newer epoch; the directory rejects an outdated REGDONE anyway
				newest = max(newest, a.RegisterEpoch())
			}
			if a.RegisterEpoch() == config.Epoch && a.Incarnation() == member.Incarnation {
				fenced = append(fenced, member)
			}
		})
	}
	wg.Wait()

	if newest > config.Epoch {
		return nil, message.Errorf(message.Stale, "the register epoch is already %d, not %d", newest, config.Epoch)
	}
	return fenced, nil
}

// copyMoving is step 3. It iterates in order over the moving registers that the fenced members list, and copies them
// concurrently. It skips a register whose newest value all fenced new replicas already have. It skips none in a shard whose old
// replicas have lost their quorum, and no signed register, because a liar's list cannot be trusted.
func (k *Server) copyMoving(
	ctx context.Context,
	config message.Registers,
	place *ring.Placement,
	moving shardSet,
	fenced []message.Member,
) error {
	// The first copy that fails cancels the others.
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wg sync.WaitGroup
	defer wg.Wait()

	slots := make(chan struct{}, maxConcurrentCopies)
	merger := &listMerger{
		k:      k,
		epoch:  config.Epoch,
		shards: moving,
		lists:  registers.NewLists(fenced...),
	}
	for count := uint64(1); ; count++ {
		id, tags, err := merger.next(ctx) // tags has each member's tag for the register
		if err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
		if tags == nil { // the lists have ended
			break
		}
		// Report progress, unless an earlier attempt at this move has already come as far.
		progressed := k.furthest.advance(config.Epoch, count)
		if progressed && k.cfg.Moved != nil {
			k.cfg.Moved(count)
		}

		groups := place.Groups(ring.Shard(id))
		if len(groups) < 2 {
			continue // the shard is not moving
		}
		// holder is a member with the newest value, and stale lists the fenced new replicas without it.
		holder, stale := staleReplicas(groups, tags, fenced)
		// recovering means that the shard's old replicas have lost their quorum, which checkQuorums allows only in a recovery.
		recovering := !k.canCopy(groups[0], fenced)
		if len(stale) == 0 && k.signing == nil && !recovering {
			continue // every fenced new replica already has the newest value
		}

		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		wg.Go(func() {
			defer func() { <-slots }()

			// There are four ways to copy, and the first that applies is used.
			next := groups[1] // the new replicas
			var err error
			switch {
			case recovering: // take the newest value that has survived
				reachable := slices.DeleteFunc(slices.Clone(next), func(m message.Member) bool {
					return !slices.Contains(fenced, m)
				})
				err = k.copySurviving(ctx, id, config.Epoch, tags, reachable)
			case k.signing != nil: // the node's client copies the value, and verifies its certificate
				err = k.copySigned(ctx, id, config.Epoch, tags)
			case quorumIsCurrent(next, stale, fenced):
				// A new quorum has the value, so copying it to the rest is best effort. If that fails, catch-up repairs them.
				if err := k.backfill(ctx, id, config.Epoch, holder, stale); err != nil {
					k.cfg.Log.Debug("copy a register to a new replica", "register", id, "error", err)
				}
			default: // read from the old replicas, and write to a quorum of the new ones
				err = k.copyOne(ctx, id, config.Epoch, groups, fenced)
			}
			if err != nil {
				cancel(err)
			}
		})
	}

	wg.Wait()
	return context.Cause(ctx)
}

// quorumIsCurrent reports whether a quorum of the new replicas, next, is known to have the newest value. stale lists the fenced
// members that lack it. Nothing is known about a member that is not fenced, so the result is false if next contains one.
func quorumIsCurrent(next, stale, fenced []message.Member) bool {
	current := len(next) - countIn(next, stale)
	return current >= registers.Quorum(len(next)) && countIn(next, fenced) == len(next)
}

// moveProgress records the most registers that any attempt at the move of an epoch has reached. Each attempt starts from the
// first register, so only a new maximum counts as progress. A move that keeps failing at the same register thus reports none.
type moveProgress struct {
	mu           sync.Mutex
	epoch, count uint64
}

// advance reports whether count is a new maximum for the epoch.
func (p *moveProgress) advance(epoch, count uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if epoch == p.epoch && count <= p.count {
		return false
	}
	p.epoch = epoch
	p.count = count
	return true
}

// staleReplicas returns a member that has the highest known tag, and the fenced new replicas that lack it.
func staleReplicas(
	groups [][]message.Member,
	tags map[message.Member]message.Tag,
	fenced []message.Member,
) (holder message.Member, stale []message.Member) {
	var newest message.Tag
	for _, g := range groups {
		for _, m := range g {
			if tags[m].Compare(newest) > 0 {
				newest = tags[m]
				holder = m
			}
		}
	}

	for _, m := range groups[1] {
		if slices.Contains(fenced, m) && tags[m] != newest {
			stale = append(stale, m)
		}
	}
	return holder, stale
}

// backfill copies a register from holder to the stale members. The value keeps its tag, so this is always safe.
func (k *Server) backfill(
	ctx context.Context,
	id message.RegisterID,
	epoch uint64,
	holder message.Member,
	stale []message.Member,
) error {
	tag, value, err := k.fetchValue(ctx, holder, id, epoch)
	if err != nil {
		return err
	}

	for _, to := range stale {
		q := registers.Request{Kind: registers.Put, To: to, Register: id, Epoch: epoch, Tag: tag, Value: value}
		if _, err := k.callReplica(ctx, q); err != nil {
			return err
		}
	}
	k.counts.copied.Add(1)
	return nil
}

// copyOne runs the protocol's copy operation for one register, and sends its requests only to the fenced members. In each phase
// it waits for all replies, although a quorum would suffice. Every reachable new replica thus gets the value, and need not catch
// up later.
func (k *Server) copyOne(
	ctx context.Context,
	id message.RegisterID,
	epoch uint64,
	groups [][]message.Member,
	fenced []message.Member,
) error {
	op := registers.NewCopy(registers.Call{
		ID:       registers.OpID{Seq: 1},
		Register: id,
		Epoch:    epoch,
		Groups:   groups,
	})
	// op is a state machine. It gives the requests of one phase, and their replies produce those of the next.
	send := op.Start()
	for len(send) > 0 {
		replies := make(chan registers.Reply, len(send))
		var wg sync.WaitGroup
		for _, q := range send {
			if !slices.Contains(fenced, q.To) {
				continue
			}
			wg.Go(func() {
				if r, err := k.callReplica(ctx, q); err == nil {
					replies <- r
				}
			})
		}
		wg.Wait()
		close(replies)

		send = nil
		for r := range replies {
			send = append(send, op.Step(r)...)
		}
	}

	if err := op.Result().Err; err != nil {
		return err
	}
	if !op.Done() {
		return message.Errorf(message.Unavailable, "cannot copy %s: too few of its replicas are reachable", id)
	}
	k.counts.copied.Add(1)
	return nil
}

// callReplica sends a request of package registers to its replica and converts the reply.
func (k *Server) callReplica(ctx context.Context, q registers.Request) (registers.Reply, error) {
	m := message.New(message.REGGET)
	m.SetRegister(q.Register)
	m.SetReplica(q.Epoch, q.To.Incarnation)
	if q.Kind == registers.Put {
		m.Op = message.REGPUT
		m.Data = q.Value
		m.SetTag(q.Tag)
	} else {
		m.Size = min(q.MaxValueSize, message.MaxData)
	}

	a, err := k.call(ctx, q.To.Node, m)
	if err != nil {
		return registers.Reply{}, err
	}

	return registers.Reply{
		From:     q.To,
		ID:       q.ID,
		Epoch:    q.Epoch,
		Register: q.Register,
		Tag:      a.Tag(),
		Size:     a.Size,
		Value:    a.Data,
		HasValue: q.Kind == registers.Get && a.Size == uint64(len(a.Data)),
	}, nil
}

// listMerger merges the register lists of several members, and fetches their pages on demand.
type listMerger struct {
	k      *Server
	epoch  uint64
	shards shardSet
	lists  *registers.Lists
}

// next returns the next register, with the tag that each member has for it. The map is nil after the last register.
func (w *listMerger) next(ctx context.Context) (message.RegisterID, map[message.Member]message.Tag, error) {
	// First fetch the next page from each member whose previous one is used up.
	parts := w.lists.Want()
	pages := make([][]Row, len(parts))
	failures := make([]error, len(parts))
	var wg sync.WaitGroup
	for i, p := range parts {
		wg.Go(func() {
			pages[i], failures[i] = w.k.fetchRows(ctx, p.Member, w.epoch, p.From, w.shards)
		})
	}
	wg.Wait()

	for i, p := range parts {
		if err := failures[i]; err != nil {
			return message.RegisterID{}, nil, &badListError{member: p.Member, err: err}
		}
		// A full page means that the member may have more rows.
		more := len(pages[i]) == w.k.pageRows()
		w.lists.Add(p.Member, toEntries(pages[i]), more)
	}

	id, tags := w.lists.Next()
	return id, tags, nil
}

func toEntries(rows []Row) []registers.Entry {
	all := make([]registers.Entry, len(rows))
	for i, r := range rows {
		all[i] = registers.Entry{Register: r.ID(), Tag: r.Tag, Size: r.Size}
	}
	return all
}
