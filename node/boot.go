package node

import (
	"cmp"
	"context"
	"time"

	"dmalloc/client/registers"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Each start of a node is recorded in the directory, with BOOT. Until the node has seen that record, it does not act for its
// companies, because its copy of the directory may lack decisions from the time when it was down.

// startAttemptTimeout limits one attempt of a starting node to reach a company's majority.
const startAttemptTimeout = 5 * time.Second

// announceStart records this start of the node in the directory, and retries until that succeeds. It fails the node if the
// directory has seen more starts than the identity file counts, because the files are then an old copy (NODE1 in doc.go).
func (n *Node) announceStart() {
	me := n.self()
	me.Signs = n.receipts.Key().Public() // the key with which others verify this node's signatures
	me.Machine = n.resources.Machine()
	if err := n.checkRecord(); err != nil {
		n.fail(err)
		return
	}

	n.raiseStoredFormat()

	waiting := n.beginWait("the directory to record this start")
	for n.ctx.Err() == nil {
		ctx, cancel := wait.Within(n.ctx, startAttemptTimeout)
		err := n.heap.RPC.Change(ctx, message.BOOT, me)
		cancel()
		switch message.CodeOf(err) {
		case message.Done:
			n.refreshUntilStartRecorded()
			close(n.announced) // tells the failure detector
			// If registers are signed, add this node's key to the directory's writers now. A failure is harmless: the first write of
			// a signed register then does it, but needs the directory's leader.
			_ = registers.ListKey(n.ctx, n.heap.RegisterClient)
			return
		case message.Corrupt: // the files are an old copy, or this program is too old for the cluster's data format
			n.fail(err)
			return
		case message.NoSuchNode:
			n.refreshDirectory() // it may show that this node has been removed
		}
		waiting.failed(err)
		select {
		case <-time.After(200 * time.Millisecond):
		case <-n.ctx.Done():
		}
	}
}

// raiseStoredFormat raises the format of a cluster that an older release has stored, and retries until that succeeds.
func (n *Node) raiseStoredFormat() {
	waiting := n.beginWait("the directory to raise the data format")
	for n.ctx.Err() == nil && n.directory.Load().Format() < message.PreviousFormat {
		ctx, cancel := wait.Within(n.ctx, startAttemptTimeout)
		err := n.upgrade.RaiseToPrevious(ctx)
		cancel()
		if err != nil {
			waiting.failed(err)
			wait.Sleep(n.ctx, busyInterval)
		}
	}
}

// checkRecord passes the last start of this node that the directory has recorded to Config.CheckLastStart, if that is set. It
// retries until a linearizable read of the directory succeeds. A node that the directory does not list gets an empty entry.
func (n *Node) checkRecord() error {
	waiting := n.beginWait("a read of the directory")
	for n.cfg.CheckLastStart != nil && n.ctx.Err() == nil {
		ctx, cancel := wait.Within(n.ctx, startAttemptTimeout)
		d, err := n.heap.RPC.Decided(ctx) // the linearizable read
		cancel()
		if err == nil {
			return n.cfg.CheckLastStart(*cmp.Or(d.Node(n.cfg.ID), &message.Node{ID: n.cfg.ID}))
		}
		waiting.failed(err)
		wait.Sleep(n.ctx, 20*time.Millisecond)
	}
	return nil
}

// refreshUntilStartRecorded fetches the directory until it records this start. Until then, the node does not act for its
// companies.
func (n *Node) refreshUntilStartRecorded() {
	waiting := n.beginWait("a copy of the directory that records this start")
	for !n.startRecorded() && n.ctx.Err() == nil {
		waiting.failed("the nodes that answer have older copies")
		n.refreshDirectory()
		ctx, cancel := context.WithTimeout(n.ctx, busyInterval) // a short pause before the next fetch
		n.awaitStartRecorded(ctx)
		cancel()
	}
}

// awaitStartRecorded waits until the cached directory records this start of the node, or until ctx is done.
func (n *Node) awaitStartRecorded(ctx context.Context) {
	for !n.startRecorded() {
		select {
		case <-time.After(busyInterval):
		case <-ctx.Done():
			return
		}
	}
}

// startRecorded reports whether the cached directory records this node's current incarnation and start.
func (n *Node) startRecorded() bool { return n.recordsStart(n.directory.Load()) }

// recordsStart reports whether d records this node's current incarnation and start.
func (n *Node) recordsStart(d *message.Directory) bool {
	me := d.Node(n.cfg.ID)
	return me != nil && me.Boot == n.identity.Boot && me.Incarnation == n.cfg.Incarnation
}
