package registers

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/registers/signed"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file finds and reports the replicas of signed registers that lie. Evidence takes this path:
//
//   - A client obtains it as a by-product of a read or write, or by an audit. An audit has one replica acknowledge the
//     register's current value, and then reads the register from that replica. To the replica, this looks like an ordinary
//     write and read.
//   - accuse sends the evidence to the register's other replicas, whose nodes store it.
//   - Liars collects the stored evidence from all nodes, and verifies it. Forgive makes the nodes discard it.

const (
	auditTimeout   = 400 * time.Millisecond // limits an audit and, separately, the report of its findings
	auditAttempts  = 2                      // per replica, because one may lie intermittently
	accuseInterval = time.Second            // least time between two accusations of one member by one client
)

// Liars lists the Byzantine replicas of signed registers against which some node has evidence. The client verifies the
// evidence, so a liar cannot frame another replica. A replica that is merely silent leaves no evidence. Unsupported means
// that the registers are not signed.
func (rc RegisterClient) Liars(ctx context.Context) ([]health.Liar, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	if !rc.rpc.Directory().Settings.Signed {
		return nil, errUnsigned
	}
	rc.rpc.Refresh(ctx)
	lastUsed := rc.shared.signer.lastUsed.Load() // the register that this client has last read or written, or nil
	return rc.collectLiars(ctx, lastUsed), ctx.Err()
}

// collectLiars gathers and verifies the evidence of all nodes. If id is not nil, it also audits that register.
func (rc RegisterClient) collectLiars(ctx context.Context, id *message.RegisterID) (all []health.Liar) {
	var found []signed.Evidence // by the audit
	var wg sync.WaitGroup
	if id != nil {
		wg.Go(func() { found = rc.audit(ctx, *id) })
	}

	var stored []signed.Evidence // by the nodes
	rc.rpc.Broadcast(ctx, message.REGLIARS, func(_ message.NodeID, a *message.Message) {
		var some []signed.Evidence
		if err := json.Unmarshal(a.Data, &some); err != nil {
			return
		}
		// A liar must not flood the client with evidence to verify, so ignore a list that is longer than twice the number of
		// nodes.
		if len(some) <= len(rc.rpc.Directory().Nodes)*2 {
			stored = append(stored, some...)
		}
	})
	wg.Wait()

	// Keep one valid piece of evidence against each present member. Convicts verifies the signatures, and describes the lie.
	t := rc.trust()
	for _, e := range append(stored, found...) {
		if slices.ContainsFunc(all, func(l health.Liar) bool { return l.Node == e.Member.Node }) {
			continue // already convicted
		}
		isMember := slices.Contains(t.Registers.Members, e.Member) || slices.Contains(t.Registers.Next, e.Member)
		if !isMember {
			continue
		}
		if offense, err := t.Convicts(&e); err == nil {
			all = append(all, health.Liar{Node: e.Member.Node, What: offense, Evidence: message.JSON(e)})
		}
	}
	slices.SortFunc(all, func(a, b health.Liar) int { return cmp.Compare(a.Node, b.Node) })
	return all
}

// AuditRegister tests the replicas of a signed register, and sends the evidence that it finds to the other replicas. Nodes call
// it in the background, for registers that were recently written.
func AuditRegister(ctx context.Context, rc RegisterClient, id message.RegisterID) { rc.audit(ctx, id) }

// audit reads a register, and then audits each replica with the value that it has read. It accuses the liars, and returns all
// evidence that it has found.
//
// An audit stores only a value that is already certified, so it needs no writer key. Its errors are ignored, because a replica
// that does not answer leaves no evidence.
func (rc RegisterClient) audit(ctx context.Context, id message.RegisterID) (found []signed.Evidence) {
	limited, cancel := rc.rpc.WithTimeout(ctx, auditTimeout)
	defer cancel()

	read := signed.NewRead(rc.trust(), id, newNonce())
	const writes = false                    // an audit needs no writer key
	_ = rc.runSigned(limited, read, writes) // if the read fails, there is no value, and so nothing to test
	found = read.Evidence()

	if r, _ := read.Result(); !r.Tag.IsZero() { // the register has a value
		var mu sync.Mutex // guards found
		t := rc.trust()
		_ = wait.Each(t.Groups(id).Members(), func(m message.Member) error {
			for range auditAttempts {
				op := signed.NewAudit(t, id, newNonce(), m, r)
				err := rc.runSigned(limited, op, writes)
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

	// Use ctx and not limited, because a silent replica may have used up the time of the audit.
	rc.accuse(ctx, rc.shared.signer.throttleAccusations(found))
	return found
}

// throttleAccusations drops the evidence against members that this client accused less than accuseInterval ago.
func (s *signer) throttleAccusations(all []signed.Evidence) (due []signed.Evidence) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range all {
		if time.Since(s.accused[e.Member]) >= accuseInterval {
			s.accused[e.Member] = time.Now()
			due = append(due, e)
		}
	}
	return due
}

// accuse sends each piece of evidence to the other replicas of its register.
func (rc RegisterClient) accuse(ctx context.Context, all []signed.Evidence) {
	ctx, cancel := rc.rpc.WithTimeout(ctx, auditTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, e := range all {
		for _, to := range rc.trust().Groups(e.Answer.Register).Members() {
			m := message.New(message.REGLIARS)
			m.Value = message.LiarsAccuse
			m.Data = message.JSON(e)
			if to != e.Member {
				// An error is ignored, because a replica that keeps lying will be accused again.
				wg.Go(func() { _, _ = rc.rpc.Call(ctx, to.Node, m, auditTimeout) })
			}
		}
	}
	wg.Wait()
}

// Forgive makes all nodes discard their evidence against one node. It returns the nodes that did not answer, which keep
// theirs.
func (rc RegisterClient) Forgive(ctx context.Context, node message.NodeID) (missing []message.NodeID, err error) {
	if err := cmp.Or(scope.Refuse(ctx), idempotency.Refuse(rc.rpc, "forgiving a node")); err != nil {
		return nil, err
	}
	d := rc.rpc.CurrentDirectory(ctx)
	if !d.Settings.Signed {
		return nil, errUnsigned
	}
	if d.Node(node) == nil {
		return nil, message.Errorf(message.NoSuchNode, "node %s does not exist; node IDs range from 0 to %d", node, len(d.Nodes)-1)
	}

	var mu sync.Mutex // guards missing
	_ = wait.Each(d.Present(), func(n message.Node) error {
		m := message.New(message.REGLIARS)
		message.Set(m, message.LiarsRequest{Step: message.LiarsForgive, Node: uint64(node)})
		a, err := rc.rpc.Call(ctx, n.ID, m, diskQueryTimeout)
		if err != nil || a.Status != message.Done {
			mu.Lock()
			defer mu.Unlock()
			missing = append(missing, n.ID)
		}
		return nil
	})
	slices.Sort(missing)
	return missing, ctx.Err()
}
