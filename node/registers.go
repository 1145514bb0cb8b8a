package node

import (
	"context"
	"path/filepath"
	"slices"
	"time"

	"dmalloc/client/registers"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/registers/signed"
	"dmalloc/internal/server/registers/quorum"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/transport/sigcache"
	"dmalloc/message"
)

// askFunc adapts a function to quorum.Transport.
type askFunc func(context.Context, message.NodeID, *message.Message) (*message.Message, error)

func (f askFunc) Ask(ctx context.Context, to message.NodeID, m *message.Message) (*message.Message, error) {
	return f(ctx, to, m)
}

// askOnce sends a request to a node, which may be this one, and waits for the reply. It never resends.
func (n *Node) askOnce(ctx context.Context, to message.NodeID, m *message.Message) (*message.Message, error) {
	type outcome struct {
		m   *message.Message
		err error
	}
	m.Target = to
	m.Final = to
	done := make(chan outcome, 1)
	cancel := host{n}.send(to, m, func(m *message.Message, err error) { done <- outcome{m, err} })
	defer cancel()
	select {
	case o := <-done:
		return o.m, o.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// openRegisters opens this node's registers. If their files were ever created, they must still exist.
func (n *Node) openRegisters() (err error) {
	var signing *quorum.Signing
	if n.cfg.Settings.Signed {
		signing = &quorum.Signing{
			Key:       sigcache.Key{PrivateKey: signed.PrivateKey(n.receipts.Key().Private())},
			Directory: n.directory.Load(),
			Client:    n.heap,
		}
	}

	n.keeper, err = quorum.Open(quorum.Config{
		Self:         message.Member{Node: n.cfg.ID, Incarnation: n.cfg.Incarnation},
		Cluster:      n.cfg.Settings.Cluster,
		Dir:          filepath.Join(n.cfg.Dir, "registers"),
		MustExist:    n.identity.Registers,
		Registers:    n.directory.Load().Registers,
		Ask:          askFunc(n.askOnce),
		Refresh:      n.refreshDirectoryContext,
		Log:          n.cfg.Log,
		Disk:         &n.disk,
		Synced:       n.stats.RegisterSync.Add,
		BatchReplies: n.transport.BatchReplies,
		Stalls:       n.stalls,
		Signing:      signing,
		AwaitConfirm: true,
		Thresholds:   n.cfg.Settings.Thresholds,
		Moved:        func(count uint64) { n.owners.ReportRegisterMove(count) }, // n.owners is not set yet
		Outage:       n.registerOutage,
		Coordinate: func(ctx context.Context, m *message.Message) (*message.Message, error) {
			return registers.Coordinate(ctx, n.heap.RegisterClient, m)
		},
	})
	if err != nil {
		return err
	}

	n.keeper.Lie(n.cfg.Faults.Lie)
	if !n.identity.Registers {
		n.identity.Registers = true
		if err := n.identity.save(n.cfg.Dir); err != nil {
			return err
		}
	}

	n.tasks.Go(func() {
		select {
		case err := <-n.keeper.Failed():
			n.fail(err)
		case <-n.ctx.Done():
		}
	})
	return nil
}

// learnRegisters passes a directory to the register replica.
func (n *Node) learnRegisters(d *message.Directory) {
	n.keeper.LearnKeys(d)
	n.keeper.Learn(d.Registers)
	if n.recordsStart(d) {
		n.keeper.Confirm()
	}
}

// firstWriteDelay is how long the first register write waits for the directory to record it.
const firstWriteDelay = 200 * time.Millisecond

// answerRegister passes a request to the register replica. It tries to record the cluster's first write beforehand, because until
// then a snapshot may leave out unreachable registers. Registers need no leader, so the write proceeds in any case.
func answerRegister(n *Node, m *message.Message, reply func(*message.Message)) {
	puts := m.Op == message.REGPUT || m.Op == message.REGPERMIT
	userWrite := puts && m.Register().Space == message.UserSpace
	if !userWrite || !n.directory.Load().RegistersUnused() || n.keeper.HasUserRegisters() {
		n.keeper.Handle(m, reply)
		return
	}

	proceed := func(*message.Message) { n.keeper.Handle(m, reply) }
	n.runSlow(m, proceed, firstWriteDelay, func(ctx context.Context) (*message.Message, error) {
		return nil, n.heap.Change(ctx, message.REGUSE, nil)
	})
}

// reportRegisters records the use of registers that were written without the directory, or before an upgrade.
func (n *Node) reportRegisters() {
	unrecorded := n.directory.Load().RegistersUnused() && n.keeper.HasUserRegisters()
	if !unrecorded || !n.reportingRegisters.CompareAndSwap(false, true) {
		return
	}

	n.spawn(func() {
		defer n.reportingRegisters.Store(false)
		ctx, cancel := wait.Within(n.ctx, planTimeout)
		defer cancel()
		_ = n.heap.Change(ctx, message.REGUSE, nil) // another node was first, or the next tick tries again
		n.refreshDirectoryContext(ctx)
	})
}

// registerMoveRetryDelay is the delay after a failed attempt to move registers.
const registerMoveRetryDelay = 300 * time.Millisecond

// moveRegisters runs on the directory's leader. If the registers' membership is changing, it migrates them in the background,
// unless a migration is already running.
func (n *Node) moveRegisters() {
	r := n.owners.Replica(0)
	config := n.directory.Load().Registers
	leadsDirectory := r != nil && r.Leads()
	if !leadsDirectory || len(config.Next) == 0 || !n.movingRegisters.CompareAndSwap(false, true) {
		return
	}

	started := n.spawn(func() {
		defer n.movingRegisters.Store(false)
		ctx := wait.WithStepTimeout(n.ctx, time.Minute) // the move copies every register, and each of its requests has a timeout
		err := n.keeper.Move(ctx, config)
		if err == nil {
			err = n.heap.RegistersMoved(ctx, config.Epoch)
		}
		if err != nil && n.ctx.Err() == nil {
			n.cfg.Log.Warn("failed to move registers", "epoch", config.Epoch, "error", err)
			select {
			case <-time.After(registerMoveRetryDelay):
			case <-n.ctx.Done():
			}
		}
	})
	if !started {
		n.movingRegisters.Store(false)
	}
}

// registerNodes returns the nodes that store a register. During a membership change, its future replicas come last.
func (n *Node) registerNodes(id message.RegisterID) (nodes []message.NodeID) {
	for _, g := range ring.Groups(n.keeper.Registers(), ring.Shard(id)) {
		for _, m := range g {
			if !slices.Contains(nodes, m.Node) {
				nodes = append(nodes, m.Node)
			}
		}
	}
	return nodes
}
