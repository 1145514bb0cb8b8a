package node

import (
	"context"
	"fmt"

	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/server/tables/lockqueue"
	"dmalloc/internal/server/tables/rebalance"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// This file declares the path of a request through the node, from the socket to a replica. The functions are in the order in
// which a request passes them:
//
//	receive ──▶ handleRemote ──▶ Handle ──▶ a chain of requestPaths ──▶ route ──▶ serveLogged or serveRead ──▶ replica
//
// Every stage takes the request and a function for the reply. It may reply itself, wait, or wrap that function before it passes the
// request on, so the reply returns through the same stages in reverse. No stage blocks.

// receive is the first stage of a request from the network.
func (n *Node) receive(_ context.Context, from transport.Peer, m *message.Message, reply service.Reply) {
	if a := n.rejectLate(m, from.Since); a != nil { // it may have been queued while this process was stalled
		reply(a)
		return
	}
	m.Caller = from.Caller // the sender's identity comes from its connection, not from the message
	n.noteChangeByOthers(from.Role, m)

	// A reply passes these from the last to the first.
	reply = n.withReplyLoss(m, reply)     // drops it under the injected fault `drop replies`
	reply = n.recorder.Serve(m, reply)    // records it for `trace`
	reply = n.audit.Watch(from, m, reply) // logs the outcome of an administrative request

	n.handleRemote(from.Role, m, reply) // checks the sender, merges copies of a running request, and calls Handle
}

// noteChangeByOthers records that a client other than the launcher asks to change data. openWeb does the same for HTTP.
func (n *Node) noteChangeByOthers(sender transport.Role, m *message.Message) {
	if n.changedByOthers.Load() || sender == transport.RoleNode || sender == transport.RoleLauncher {
		return
	}
	// Needs takes every REGPUT for the write-back of a read, but a register write consists of the same messages.
	if m.Op == message.REGPUT || m.Needs() == message.ReadWrite {
		n.changedByOthers.Store(true)
	}
}

// requestPaths declares the stages of the requests for the heap and for tables. Handle calls these chains. Each ends in route, which
// services call as Host.Submit, unless a stage answers from memory.
func (n *Node) requestPaths(locks *lockqueue.Queue, moves *rebalance.Service) service.Service {
	// Allocating and freeing. The company's state machine does the work, in internal/core/company/memory.go.
	allocate := service.Chain(
		n.names.CompleteName, // if the request has a name, adds it to the directory before the reply
	).Then(n.route)
	free := service.Chain(
		n.names.ReleaseNames, // if the allocation has a name, removes it from the directory before the reply
	).Then(n.route)

	// Reading and writing bytes. Without a lease on the pages, the holder only calls route.
	read := n.holder.ServeRead   // answers from this node's leased copy
	write := n.holder.ServeWrite // writes under this node's lease, and updates its copy

	// Changing keys: a table put, a lock, a document edit, or a step of a transaction.
	change := service.Chain(
		n.names.ReleaseNames, // removes the names of the allocations that a transaction frees
		locks.AwaitTurn,      // delays the acquisition of a busy lock until its release
		moves.AwaitSpace,     // delays a change that does not fit while slots move out of the company
	).Then(n.documents.Change) // merges a live document in memory, and passes all other changes to route

	// Many changes in one message.
	batch := service.Chain(
		n.names.AwaitAdoption, // refuses frees while names from data format 5 are being converted
		moves.AwaitSpace,      // slows a bulk writer down to the pace of a move
	).Then(n.documents.Batch) // refuses keys of live documents, and passes the rest to route

	// Reading keys.
	lookup := n.documents.ServeRead // answers for a live document from memory, and passes all other reads to route
	gather := n.documents.Batch     // as above, for many reads in one message

	// Validating checks, or asking about a transaction.
	look := service.Chain(
		n.noteRenewal, // keeps the reservations of an interactive transaction
	).Then(lookup)

	return service.Service{Name: "paths", Handlers: map[message.Op]service.Handler{
		message.MALLOC: allocate,
		message.COMMIT: allocate, // of an allocation that spans companies
		message.FREE:   free,

		message.READ:  read,
		message.WRITE: write,
		message.CAS:   write,
		message.ADD:   write,

		message.CHANGE:         change,
		message.PREPARE:        change,
		message.COMMITPREPARED: change,
		message.BATCH:          batch,

		message.GET:     lookup,
		message.LOOK:    look,
		message.SCAN:    lookup,
		message.REFRESH: lookup,
		message.GATHER:  gather,
	}}
}

// route serves a request by the target in its operation's Spec. It refuses every operation that needs a handler, or is
// not a request.
func (n *Node) route(m *message.Message, reply service.Reply) {
	switch spec := m.Op.Spec(); {
	case spec.Target == message.ToCompany && spec.Logged:
		n.serveLogged(m, reply)
	case spec.Target == message.ToCompany:
		n.serveRead(m, reply)
	case spec.Target == message.ToDirectory:
		n.serveDirectoryLogged(m, reply)
	default:
		reply(m.Answer(message.Unsupported, fmt.Sprintf("node %s does not support %s", n.cfg.ID, m.Op)))
	}
}

// serveLogged serves an operation that goes through the Raft log of a heap company. The stages are:
//
//	admit              finds the replica, and refuses what must not be logged
//	documents.Propose  waits for the write-back of live documents, if the request could take the space that they need
//	lessor.Do          if the company refuses the request because of a lease, revokes the lease and submits it again
//	Replica.Do         proposes it, and replies with the state machine's result
//
// Each of the last three calls the next: newDocuments gives n.lessor to the documents service.
func (n *Node) serveLogged(m *message.Message, reply service.Reply) {
	if r := n.admit(m, reply); r != nil {
		n.documents.Propose(r, m, reply)
	}
}

// serveRead serves an operation that reads the state of a heap company. The stages are:
//
//	servingReplica  finds the replica
//	lessor.Do       if the company refuses the read because of a write lease, revokes the lease and reads again
//	Replica.Read    performs a linearizable read, without a log entry
func (n *Node) serveRead(m *message.Message, reply service.Reply) {
	if r := n.servingReplica(m, reply); r != nil {
		n.lessor.Do(r, m, reply)
	}
}

// serveDirectoryLogged serves an operation that goes through the Raft log of the directory.
func (n *Node) serveDirectoryLogged(m *message.Message, reply service.Reply) {
	m.Company = 0
	r := n.owners.Replica(0)
	if r == nil {
		n.redirect(m, reply)
		return
	}
	if n.rejectDuringRestore(m, reply) {
		return
	}
	if n.upgrade.Allows(m, reply) {
		r.Do(m, reply)
	}
}

// admit returns the local replica that may log m. In addition to the checks of servingReplica, it refuses a request that must not
// enter the log. If it returns nil, it has taken over replying to m.
func (n *Node) admit(m *message.Message, reply service.Reply) *owner.Replica {
	r := n.servingReplica(m, reply)
	if r == nil {
		return nil
	}
	if !n.precheck(m, reply) { // its arguments are invalid
		return nil
	}
	if !n.upgrade.Allows(m, reply) { // the cluster's data format does not have the operation yet
		return nil
	}
	return r
}

// servingReplica returns the local replica that may serve m. If there is none, it takes over replying to m and returns nil.
func (n *Node) servingReplica(m *message.Message, reply service.Reply) *owner.Replica {
	r := n.owners.Replica(m.Company)
	if r == nil || m.Company == 0 { // company 0 is the directory, which stores no part of the heap
		n.redirect(m, reply)
		return nil
	}

	// The replica must be ready to act for its company.
	if !n.recovery.InCurrentGeneration(r) { // a recovery may have replaced this replica while the node was down
		reply(m.Answer(message.NotLeader, fmt.Sprintf("node %s has just started, and is waiting for the directory to confirm that it is still an owner of company %s; this requires a majority of the directory's owners", n.cfg.ID, m.Company)))
		return nil
	}
	if n.placement.AwaitsCapacity(r) { // the reconcile loop has yet to give the company its capacity
		n.wakeReconciler()
		a := r.NotLeader(m)
		a.Text = fmt.Sprintf("company %s has just started and is not ready yet; nothing was changed; try again", r.ID)
		reply(a)
		return nil
	}
	if n.recovery.RejectUnannounced(r, m, reply) { // after a recovery or a restore, some node may still use an old lease
		return nil
	}

	// The request must not be out of date.
	if n.recovery.RejectReusedGeneration(r, m, reply) { // a restore would issue versions a second time
		return nil
	}
	if !n.fence.Admits(r, m, reply) { // it was planned before a restore, or its table no longer exists
		return nil
	}
	return r
}
