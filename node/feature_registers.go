package node

import (
	"context"
	"path/filepath"

	"dmalloc/client/registers"
	"dmalloc/internal/core/registers/signed"
	"dmalloc/internal/server/registers/quorum"
	"dmalloc/internal/transport/sigcache"
	"dmalloc/message"
)

// openRegisters opens this node's registers. If their files were ever created, they must still exist.
func (n *Node) openRegisters() (err error) {
	var signing *quorum.Signing
	if n.cfg.Settings.Signed {
		signing = &quorum.Signing{
			Key:       sigcache.Key{PrivateKey: signed.PrivateKey(n.receipts.Key().Private())},
			Directory: n.directory.Load(),
			Client:    signedRegisters{n.heap.RegisterClient},
		}
	}

	err = n.registers.Open(quorum.Config{
		Self:         message.Member{Node: n.cfg.ID, Incarnation: n.cfg.Incarnation},
		Cluster:      n.cfg.Settings.Cluster,
		Dir:          filepath.Join(n.cfg.Dir, "registers"),
		MustExist:    n.identity.Registers,
		Registers:    n.directory.Load().Registers,
		Log:          n.cfg.Log,
		Disk:         &n.faults.disk,
		Synced:       n.stats.RegisterSync.Add,
		BatchReplies: n.transport.BatchReplies,
		Stalls:       n.stalls,
		Signing:      signing,
		AwaitConfirm: true, // serve no value until this node knows of every earlier recovery (QUORUM7)
		Thresholds:   n.cfg.Settings.Thresholds,
		Moved:        func(count uint64) { n.owners.ReportRegisterMove(count) }, // a closure, because n.owners is not set yet
	})
	if err != nil {
		return err
	}

	n.registers.Replica().Lie(n.cfg.Faults.Lie) // the injected fault under which the replica gives false answers
	if !n.identity.Registers {                  // the files exist now, so later starts must find them (MustExist)
		n.identity.Registers = true
		if err := n.identity.save(n.cfg.Dir); err != nil {
			return err
		}
	}

	// A fatal error of the registers stops the node.
	n.tasks.Go(func() {
		select {
		case err := <-n.registers.Replica().Failed():
			n.fail(err)
		case <-n.ctx.Done():
		}
	})
	return nil
}

// signedRegisters is the node's client as a quorum.Coordinator.
type signedRegisters struct{ client registers.RegisterClient }

func (s signedRegisters) CopyRegister(ctx context.Context, id message.RegisterID, epoch uint64) (message.Tag, error) {
	return registers.CopyRegister(ctx, s.client, id, epoch)
}

func (s signedRegisters) AuditRegister(ctx context.Context, id message.RegisterID) {
	registers.AuditRegister(ctx, s.client, id)
}
