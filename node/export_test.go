package node

import (
	"context"
	"dmalloc/internal/server/observe/metrics"
	"io"
	"sync"

	"dmalloc/client"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/server/cluster/leadership"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/leases/holder"
	"dmalloc/internal/server/observe/stats"
	"dmalloc/internal/server/programs/job"
	"dmalloc/internal/server/service"
	"dmalloc/internal/server/web"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// The cluster tests are in package node_test, because package testcluster imports node. This file gives them the
// internals that they inspect or tamper with.

// ReplicaRecord is an entry in the identity file: a replica that is assigned to this node.
type ReplicaRecord = replicaRecord

const IdentityFile = identityFile

var ParseClusterID = parseClusterID

func WebHeap(h *client.Heap) web.Heap { return web.Client{Heap: h} }

// Parts of a node.

func (n *Node) Config() Config                  { return n.cfg }
func (n *Node) Owners() *owner.Host             { return n.owners }
func (n *Node) Transport() *transport.Transport { return n.transport }
func (n *Node) Stats() *stats.Stats             { return n.stats }
func (n *Node) Jobs() *job.Runner               { return n.jobs }
func (n *Node) Holder() *holder.Holder          { return n.holder }
func (n *Node) Carrier() rpc.Carrier            { return host{n} }
func (n *Node) Session() uint64                 { return n.session() }
func (n *Node) Counters() []message.Counter     { return n.counters() }
func (n *Node) AddMetrics(s *metrics.Samples)   { n.addMetrics(s) }
func (n *Node) WriteMetrics(w io.Writer) {
	text, _ := n.metricsText()
	_, _ = w.Write(text)
}

// Cancel cancels the node's context, as Close does before it waits for the goroutines.
func (n *Node) Cancel() { n.cancel() }

// SetOpening makes the node answer as it does while it opens its files.
func (n *Node) SetOpening(opening bool) { n.open.Store(!opening) }

// The directory.

func (n *Node) CachedDirectory() *message.Directory     { return n.directory.Load() }
func (n *Node) SetCachedDirectory(d *message.Directory) { n.directory.Store(d) }
func (n *Node) CheckFormat(m *message.Message, reply service.Reply) bool {
	return n.upgrade.Allows(m, reply)
}
func (n *Node) RegisterNodes(id message.RegisterID) []message.NodeID { return n.registers.Nodes(id) }
func (n *Node) UnderReplicated() []web.UnderReplicated               { return n.underReplicated() }

// Replica assignments. AssignMu guards Identity, FindRecord, MarkDropped, ForgetFailedStarts and StartAssigned.

func (n *Node) AssignMu() sync.Locker { return &n.assign.mu }
func (n *Node) Identity() *identity   { return n.identity }
func (n *Node) FindRecord(id message.CompanyID, replica uint64) *ReplicaRecord {
	return n.identity.find(id, replica)
}
func (n *Node) MarkDropped(id message.CompanyID, replica uint64) { n.identity.markDropped(id, replica) }
func (n *Node) ForgetFailedStarts()                              { clear(n.assign.failedStarts) }
func (n *Node) ReconcileAssignments()                            { n.reconcileAssignments() }
func (n *Node) CheckingMembership() bool                         { return n.assign.checkingMembership.Running() }

func (n *Node) StartAssigned(c *message.Company, o message.Owner) error { return n.startAssigned(c, o) }

// Leadership.

func (n *Node) IsMaster() bool {
	id, ok := n.directory.Load().ActiveMaster()
	return ok && id == n.cfg.ID
}

func (n *Node) ForgetLeader(id message.CompanyID) { n.forgetLeader(id) }

func (n *Node) ReadyToTakeOver(ctx context.Context, c *message.Company, leader message.NodeID) bool {
	return leadership.NewMaster(host{n}).ReadyToTakeOver(ctx, c, leader)
}

func (n *Node) Leadership(ctx context.Context, d *message.Directory) ([]ring.Leadership, bool) {
	return leadership.NewBalancer(host{n}, false).Leaders(ctx, d)
}

func (n *Node) AskOnce(ctx context.Context, to message.NodeID, m *message.Message) (*message.Message, error) {
	return n.askOnce(ctx, to, m)
}
