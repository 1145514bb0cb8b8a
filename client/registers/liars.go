package registers

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/internal/core/health"
	"dmalloc/internal/core/signed"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	auditTime   = 400 * time.Millisecond // for an audit, and for telling nodes what it has found
	auditTries  = 2                      // of each replica: one may lie only now and then
	accuseEvery = time.Second            // of one member, by one client
)

// Liars lists the replicas of signed registers against which a node has evidence. The evidence is checked here, so a liar cannot blame
// others. A replica that is only silent leaves none. Unsupported: the registers are not signed.
func (h RegisterClient) Liars(ctx context.Context) ([]health.Liar, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	if !h.backend.Directory().Settings.Signed {
		return nil, errUnsigned
	}
	h.backend.Refresh(ctx)
	return h.liars(ctx, h.regs.signs.last.Load()), ctx.Err()
}

// liars gathers the evidence of all nodes and, if there is a register, that of an audit.
func (h RegisterClient) liars(ctx context.Context, id *message.RegisterID) (all []health.Liar) {
	var found []signed.Evidence
	var wg sync.WaitGroup
	if id != nil {
		wg.Go(func() { found = h.audit(ctx, *id) })
	}
	var kept []signed.Evidence
	rpc.Broadcast(ctx, h.backend, message.REGLIARS, func(_ message.NodeID, a *message.Message) {
		var some []signed.Evidence
		if json.Unmarshal(a.Data, &some) == nil && len(some) <= len(h.backend.Directory().Nodes)*2 {
			kept = append(kept, some...)
		}
	})
	wg.Wait()
	t := h.trust()
	for _, e := range append(kept, found...) {
		if slices.ContainsFunc(all, func(l health.Liar) bool { return l.Node == e.Member.Node }) ||
			!slices.Contains(t.Registers.Members, e.Member) && !slices.Contains(t.Registers.Next, e.Member) {
			continue
		}
		if what, err := t.Convicts(&e); err == nil {
			all = append(all, health.Liar{Node: e.Member.Node, What: what, Evidence: message.JSON(e)})
		}
	}
	slices.SortFunc(all, func(a, b health.Liar) int { return cmp.Compare(a.Node, b.Node) })
	return all
}

// AuditRegister tests the replicas of a signed register, and tells them of the liars that it finds.
func AuditRegister(ctx context.Context, h RegisterClient, id message.RegisterID) { h.audit(ctx, id) }

func (h RegisterClient) audit(ctx context.Context, id message.RegisterID) (found []signed.Evidence) {
	asking, cancel := context.WithTimeout(ctx, auditTime)
	defer cancel()
	read := signed.NewRead(h.trust(), id, salt())
	_ = h.runSigned(asking, read, false) // without a value there is nothing to test
	found = read.Evidence()
	if r, _ := read.Result(); !r.Tag.IsZero() {
		var mu sync.Mutex // guards found
		t := h.trust()
		_ = wait.Each(t.Groups(id).Members(), func(m message.Member) error {
			for range auditTries {
				op := signed.NewAudit(t, id, salt(), m, r)
				err := h.runSigned(asking, op, false)
				e := op.Evidence()
				mu.Lock()
				found = append(found, e...)
				mu.Unlock()
				if err != nil || len(e) > 0 {
					break
				}
			}
			return nil
		})
	}
	h.accuse(ctx, h.regs.signs.due(found))
	return found
}

// due leaves out the evidence against members that were accused a moment ago.
func (s *signing) due(all []signed.Evidence) (due []signed.Evidence) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range all {
		if time.Since(s.accused[e.Member]) >= accuseEvery {
			s.accused[e.Member], due = time.Now(), append(due, e)
		}
	}
	return due
}

// accuse hands evidence to the other replicas of its register.
func (h RegisterClient) accuse(ctx context.Context, all []signed.Evidence) {
	ctx, cancel := context.WithTimeout(ctx, auditTime)
	defer cancel()
	var wg sync.WaitGroup
	for _, e := range all {
		for _, to := range h.trust().Groups(e.Answer.Register).Members() {
			m := message.New(message.REGLIARS)
			if m.Value, m.Data = message.LiarsAccuse, message.JSON(e); to != e.Member {
				wg.Go(func() { _, _ = h.backend.Call(ctx, to.Node, m, auditTime) }) // a liar that goes on is accused again
			}
		}
	}
	wg.Wait()
}

// Forgive has the nodes drop their evidence against one. It returns those that did not answer, and keep theirs.
func (h RegisterClient) Forgive(ctx context.Context, node message.NodeID) (missing []message.NodeID, err error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	d := rpc.CurrentDirectory(ctx, h.backend)
	if !d.Settings.Signed {
		return nil, errUnsigned
	}
	if d.Node(node) == nil {
		return nil, message.Errorf(message.NoSuchNode, "node %s does not exist; there are 0 to %d", node, len(d.Nodes)-1)
	}
	var mu sync.Mutex // guards missing
	_ = wait.Each(d.Present(), func(n message.Node) error {
		m := message.New(message.REGLIARS)
		m.Value, m.Size = message.LiarsForgive, uint64(node)
		if a, err := h.backend.Call(ctx, n.ID, m, takersWait); err != nil || a.Status != message.Done {
			mu.Lock()
			defer mu.Unlock()
			missing = append(missing, n.ID)
		}
		return nil
	})
	slices.Sort(missing)
	return missing, ctx.Err()
}
