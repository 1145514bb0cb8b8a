package node

import (
	"path/filepath"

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
			Client:    n.heap,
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
