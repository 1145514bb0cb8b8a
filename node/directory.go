package node

import (
	"context"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/integrity"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// The node caches the newest directory that it knows in n.directory. It gets one from its own replica of company 0, or from other
// nodes, and always installs it with adoptDirectory. The epoch of a directory tells which of two is newer. There are three ways to
// update the cache:
//
//	loadLocalDirectory  copies the state of the local replica, which may lag; it sends no message
//	refreshDirectory    asks other nodes for their cached copies, which may lag too; it needs no majority
//	freshDirectory      performs a linearizable read, which includes every committed change; it needs a majority
//
// The second half of the file serves DIRECTORY, the request with which clients and other nodes fetch the directory from this node.

// loadLocalDirectory adopts the directory from this node's own replica of company 0, if it has one in service, and reports
// whether it did.
func (n *Node) loadLocalDirectory() bool {
	if n.owners == nil { // the node is still starting
		return false
	}
	r := n.owners.Replica(0)
	if r == nil {
		return false
	}
	err := r.View(func(m owner.Machine) {
		if d, ok := m.(*owner.Directory); ok {
			n.adoptDirectory(d.Current())
		}
	})
	return err == nil
}

// adoptDirectory makes d the cached directory, unless d is older. It applies the local overrides to a copy, and notifies the
// components that depend on the directory. Several goroutines call it, so it starts over if another one has replaced the cached
// directory in the meantime. It also runs during startup, when some of those components do not exist yet.
func (n *Node) adoptDirectory(d *message.Directory) {
	for {
		// Shortcut: the cached directory is a modified copy, and directorySource points to its original. If that is this very d,
		// as at every tick of an idle node, there is nothing to copy.
		if old := n.directory.Load(); n.directorySource.Load() == d && old.Epoch == d.Epoch {
			n.dropOldGenerations(old)
			n.registers.Learn(old) // repeated, because the registers may have failed to save their configuration last time
			return
		}

		old := n.checkedDirectory().value
		if d.Epoch < old.Epoch {
			return
		}

		// d may become directorySource only if all components exist and so are notified below. Otherwise the shortcut would keep
		// d from a component that is created later.
		allComponentsExist := n.open.Load()
		next := n.withOverrides(d, old)
		n.dropOldGenerations(next) // before any other node can learn that this one has the directory
		if !n.directory.CompareAndSwap(old, next) {
			continue
		}

		n.generations.learn(next)
		if n.table != nil {
			n.table.SetDirectory(next)
		}
		if n.registers.IsOpen() {
			n.registers.Learn(next)
		}
		n.updatePeers(false) // not forced: only if addresses or members have changed
		if allComponentsExist {
			n.directorySource.Store(d)
		}
		if old.Epoch != next.Epoch {
			n.services.Learn(next)
			n.wakeReconciler()
		}
		return
	}
}

// checkedDirectory returns the cached directory, after it has repaired any damage. Whatever serves the directory or derives a new
// one from it must use this, so that damage does not spread. The node's own uses are protected by a call at each tick.
func (n *Node) checkedDirectory() *sealedDirectory {
	s, repaired := n.directory.checked(n.cfg.Log)
	if repaired {
		n.directorySource.Store(nil) // the next adoption then passes an intact copy to the components that retain one
	}
	return s
}

// encodedDirectory is checkedDirectory for a caller that needs the JSON.
func (n *Node) encodedDirectory() *sealedDirectory {
	for {
		if s := n.directory.encode(n.checkedDirectory()); s != nil {
			return s
		}
	}
}

// checkDirectories repairs the copies of the directory that this node and its own clients have cached.
func (n *Node) checkDirectories() {
	s := n.checkedDirectory()
	if time.Since(s.stored) >= encodeAfter {
		n.directory.encode(s)
	}
	for _, h := range []*client.Heap{n.heap, n.nearHeap} {
		if h.RPC.RepairDirectory(s.value) {
			n.cfg.Log.Error(integrity.DamagedCopy, "copy", "the directory of the node's own client", "action", "replaced it")
		}
	}
}

// withOverrides returns a copy of d with this process's addresses and settings. Addresses that d lacks come from old.
func (n *Node) withOverrides(d, old *message.Directory) *message.Directory {
	next := d.Clone()
	for i := range next.Nodes {
		if next.Nodes[i].Address == "" && i < len(old.Nodes) {
			next.Nodes[i].Address = old.Nodes[i].Address
			next.Nodes[i].HTTP = old.Nodes[i].HTTP
		}
	}
	n.overrideAddresses(next)
	n.overrideSettings(next)
	return next
}

// overrideSettings copies into d the settings that may change between starts. They belong to the process, and are not in the
// directory's log.
func (n *Node) overrideSettings(d *message.Directory) {
	s := &n.cfg.Settings
	d.Settings.ReplaceAfter = s.ReplaceAfter
	d.Settings.Cache = s.Cache
	d.Settings.WriteBack = s.WriteBack
	d.Settings.Runs = s.Runs
	d.Settings.Acks = s.Acks
}

// dropOldGenerations drops this node's leases and preallocated blocks in companies that have started a new generation.
func (n *Node) dropOldGenerations(d *message.Directory) {
	if n.holder != nil {
		n.holder.DropStale(d)
	}
	if n.runs != nil {
		n.runs.DropStale(d)
	}
}

// directoryMayBeStale reports whether this node must fetch the directory from others instead of trusting its own replica. That is
// so if it has no replica in service, or if its replica has no leader because the node is partitioned or was replaced while it was down. It
// is also so while the directory's membership changes, because Raft stops sending to a removed replica without notifying it.
func (n *Node) directoryMayBeStale() bool {
	r := n.owners.Replica(0)
	if r == nil || r.Withdrawal() != nil || n.directory.Load().Companies[0].Changing() { // Changing: owners are being added or removed
		return true
	}
	_, _, known := r.Leader()
	return !known
}

// refreshDirectory fetches the directory from the other nodes, and adopts it if it is newer. It waits for about a second.
func (n *Node) refreshDirectory() {
	ctx, cancel := wait.Within(n.ctx, time.Second)
	defer cancel()
	n.refreshDirectoryContext(ctx)
}

// refreshDirectoryContext is refreshDirectory with the caller's time limit. It asks the nodes that the cached directory does not
// list, and then those that it lists. If none answers, the cached directory stays as it is.
func (n *Node) refreshDirectoryContext(ctx context.Context) {
	n.askUnlistedNodes(ctx)
	n.checkDirectories() // if the epoch has not changed, the client returns its cached copy
	if d, err := n.heap.Directory(ctx); err == nil {
		n.adoptDirectory(d)
	}
}

// freshDirectory reads the directory linearizably, and adopts it. If that fails, it returns the cached one with the error.
func (n *Node) freshDirectory(ctx context.Context) (*message.Directory, error) {
	// If this node leads the directory, its own replica is current after CatchUp. That saves encoding and decoding the directory.
	if r := n.owners.Replica(0); r != nil && r.Leads() && r.CatchUp(ctx) == nil && n.loadLocalDirectory() {
		return n.checkedDirectory().value, nil
	}

	d, err := n.heap.RPC.Decided(ctx) // the directory as committed by a majority of its owners
	if err == nil {
		n.adoptDirectory(d)
	}
	return n.directory.Load(), err
}

// answerDirectory handles DIRECTORY. It replies with the cached directory, or performs a linearizable read if m.Value asks for one.
// m.Epoch is the epoch of the directory that the caller already has, or 0 if it has none.
func answerDirectory(n *Node, m *message.Message, reply func(*message.Message)) {
	if m.Value == message.DirectoryLinearizable {
		n.readDirectory(m, reply)
		return
	}

	d := n.directory.Load()
	a := m.Answer(message.Done, "")
	if m.Epoch != d.Epoch || m.Epoch == 0 { // a caller that already has this epoch gets a reply without data
		checked := n.encodedDirectory()
		d, a.Data = checked.value, checked.json
	}
	a.Epoch = d.Epoch
	message.Set(a, n.generations.report())
	if m.Epoch > d.Epoch { // the caller knows a newer directory, so fetch that in the background
		n.refreshing.Start(n.spawn, n.refreshDirectory) // does nothing if such a fetch is already running
	}
	reply(a)
}

// readDirectory performs a linearizable read of the directory on the local replica.
func (n *Node) readDirectory(m *message.Message, reply func(*message.Message)) {
	m.Company = 0
	r := n.owners.Replica(0)
	if r == nil {
		n.redirect(m, reply)
		return
	}

	r.Read(m, func(a *message.Message) {
		if a.Status != message.Done {
			reply(a)
			return
		}

		// The replica's answer lacks the current addresses and the per-process settings. Replace it with the cached directory,
		// which has them, and which is at least as new once the replica's state has been loaded.
		if !n.loadLocalDirectory() {
			reply(m.Answer(message.Retry, "this node's replica of the directory has just gone out of service; try again"))
			return
		}
		checked := n.encodedDirectory()
		a.Epoch = checked.value.Epoch
		a.Data = checked.json
		reply(a)
	})
}
