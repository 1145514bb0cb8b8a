package client

import (
	"context"
	"encoding/json"

	"dmalloc/client/internal/rpc"
	"dmalloc/internal/core/directory"
	"dmalloc/internal/core/ring"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// ForNodes is what nodes, the launcher, the shell and benchmarks ask of a cluster. Programs that use the heap need none of it.
// Each Heap has it embedded, so its methods can be called on the Heap.
type ForNodes struct{ h *Heap }

// Change has the directory log a change: op is BOOT, RETIRE, REPLACE or another operation on the directory, and v its
// description, which is sent as JSON.
func (f ForNodes) Change(ctx context.Context, op message.Op, v any) error {
	return rpc.Change(ctx, caller(f), op, v)
}

// directly has the directory do a message.
func (h *Heap) changeDirectory(ctx context.Context, m *message.Message) error {
	if h.commitPoint.Matches(m) {
		return h.commitPoint.Send(ctx, caller{h}, m)
	}
	_, err := rpc.Ask(ctx, caller{h}, 0, m)
	return err
}

// Carry has the directory log a change that package ring has planned.
func (f ForNodes) Carry(ctx context.Context, c ring.Change) error {
	switch c.Op {
	case message.MOVE:
		return f.Change(ctx, c.Op, c.Move)
	case message.FOUND:
		return f.Change(ctx, c.Op, c.Company)
	case message.REGCHANGE:
		m := message.New(c.Op)
		m.Data, m.Value, m.Size = message.JSON(c.Nodes), 1, c.Epoch
		return f.h.changeDirectory(ctx, m)
	case message.GONE:
		return f.Gone(ctx, c.Node)
	}
	return nil
}

// Admit adds a node to the directory and returns its id. The node is known by n.Key, which it has drawn at random: a
// second call with the same key returns the same id.
func (f ForNodes) Admit(ctx context.Context, n message.Node) (message.NodeID, error) {
	m := message.New(message.ADMIT)
	m.Data = message.JSON(n)
	a, err := rpc.Ask(ctx, caller(f), 0, m)
	if err != nil {
		return message.NoNode, err
	}
	f.h.refresh(ctx)
	return message.NodeID(a.Value), nil
}

// Dismiss makes a node leave: what it owns begins to move to other nodes.
func (f ForNodes) Dismiss(ctx context.Context, n message.NodeID) error {
	return f.h.changeNode(ctx, message.DISMISS, n)
}

// Gone takes a dismissed node off the directory for good. It fails with Busy while the node still holds something.
func (f ForNodes) Gone(ctx context.Context, n message.NodeID) error {
	return f.h.changeNode(ctx, message.GONE, n)
}

// ofNode has the directory do what concerns one node.
func (h *Heap) changeNode(ctx context.Context, op message.Op, n message.NodeID) error {
	m := message.New(op)
	m.Value = uint64(n)
	return h.changeDirectory(ctx, m)
}

// Knows says whether a node has a directory at least as new as d.
func (f ForNodes) Knows(ctx context.Context, n message.NodeID, d *message.Directory) bool {
	return rpc.Knows(ctx, caller(f), n, d)
}

// RegistersMoved tells the directory that the registers have moved as the change of an epoch asked for.
func (f ForNodes) RegistersMoved(ctx context.Context, epoch uint64) error {
	m := message.New(message.REGDONE)
	m.Value = epoch
	_, err := rpc.Ask(ctx, caller(f), 0, m)
	return err
}

// Ask sends one node a message about the node itself, such as STATUS, and waits for the answer until ctx ends.
// Unavailable means that the node does not answer.
func (f ForNodes) Ask(ctx context.Context, n message.NodeID, m *message.Message) (*message.Message, error) {
	return rpc.AskNode(ctx, caller(f), n, m)
}

// Replica is what a node says of one of its replicas; the zero value if it does not answer.
func (f ForNodes) Replica(ctx context.Context, node message.NodeID, company message.CompanyID, replica uint64) (status message.ReplicaStatus) {
	for _, r := range rpc.NodeStatus(ctx, caller(f), node).Replicas {
		if r.Company == company && r.Replica == replica {
			return r
		}
	}
	return status
}

// Applied is the index of the last log entry that a replica has applied; 0 if its node does not say.
func (f ForNodes) Applied(ctx context.Context, node message.NodeID, company message.CompanyID, replica uint64) uint64 {
	return f.Replica(ctx, node, company, replica).Applied
}

// Member asks a company's leader whether a replica is a member, with or without a vote. The leader asks a majority first.
func (f ForNodes) Member(ctx context.Context, company message.CompanyID, replica uint64) (is bool, err error) {
	m := message.New(message.MEMBER)
	m.Value = replica
	a, err := rpc.Ask(ctx, caller(f), company, m)
	if err == nil {
		err = json.Unmarshal(a.Data, &is)
	}
	return is, err
}

// Forward sends m to the leader of a company for the holder of a lease. m keeps its number if it has one, so that the
// request of a client is done once whichever way it takes. Other holders are not asked, and a lease in the way is an
// answer (Leased), not something to wait for.
func (f ForNodes) Forward(ctx context.Context, company message.CompanyID, m *message.Message) (*message.Message, error) {
	if m.Op.Logged() && m.Seq == 0 {
		f.h.assignSeq(m)
		defer f.h.seqs.End(m.Seq)
	}
	r := f.h.request(company, m)
	defer r.close()
	r.forwards = true
	return r.run(ctx).answer()
}

// Settle ends a reservation whose client has gone silent. It asks the home company what became of the transaction, and
// then confirms or aborts the reservation. Owners call it.
func (f ForNodes) Settle(ctx context.Context, company, home message.CompanyID, txn message.Txn) error {
	m := message.New(message.OUTCOME)
	m.Txn, m.Length = txn, uint64(message.AcksMajority) // it is the client's answer that waits for all owners
	answer, err := rpc.Ask(ctx, caller(f), home, m)
	if err != nil {
		return err
	}
	end := message.New(message.ABORT)
	if answer.Value == 1 {
		end = message.New(message.CONFIRM)
		if end.Address = answer.Address; end.Address == 0 { // it allocates nothing
			end.Op = message.FULFIL
		}
	}
	end.Txn = txn
	_, err = rpc.Ask(ctx, caller(f), company, end)
	return err
}

// Conclude has the other companies do what they have pledged for a transaction that its home has decided, and then the home forget it.
func (f ForNodes) Conclude(ctx context.Context, home message.CompanyID, txn message.Txn, others []message.CompanyID) error {
	err := wait.Each(others, func(c message.CompanyID) error {
		err := f.h.sendTxnOp(ctx, c, message.FULFIL, txn)
		if message.CodeOf(err) == message.NotAllocated { // done, and long ago
			return nil
		}
		return err
	})
	if err != nil {
		return err
	}
	return f.h.sendTxnOp(ctx, home, message.FINISH, txn)
}

// end has a company do an operation that says nothing but the transaction.
func (h *Heap) sendTxnOp(ctx context.Context, c message.CompanyID, op message.Op, txn message.Txn) error {
	m := message.New(op)
	m.Txn = txn
	_, err := rpc.Ask(ctx, caller{h}, c, m)
	return err
}

// ReleaseParts gives back the parts of a freed allocation in other companies, and then its addresses in its home.
// Free calls it, and so do owners where a Free has stopped half-way.
func (f ForNodes) ReleaseParts(ctx context.Context, home message.CompanyID, a message.Addr, txn message.Txn, parts []message.Block) error {
	err := wait.Each(parts, func(b message.Block) error {
		m := message.New(message.DROP)
		m.Txn = txn
		_, err := rpc.Ask(ctx, caller(f), b.Company, m)
		return err
	})
	if err != nil {
		return err
	}
	m := message.New(message.FINISH)
	m.Txn, m.Address = txn, a
	_, err = rpc.Ask(ctx, caller(f), home, m)
	return err
}

// Roomiest is the company that is believed to have the most room, at least size bytes; false if none has as much.
func (f ForNodes) Roomiest(size uint64) (message.CompanyID, bool) {
	return f.h.emptiestCompany(size, nil)
}

// Roomy corrects what is believed of a company's room.
func (f ForNodes) Roomy(c message.CompanyID, bytes uint64) { f.h.setFreeSpace(c, bytes) }

// Raise has the directory log that the cluster keeps the newest format that this program knows, and returns the format. The
// launcher calls it when it has seen to the files; where there is a launcher, use Control.Upgrade.
func (f ForNodes) Raise(ctx context.Context) (format int, err error) {
	if err := f.CheckUpgrade(ctx); err != nil { // a leader with an older program would log UPGRADE without this check
		return 0, err
	}
	m := message.New(message.UPGRADE)
	m.Value = directory.Latest
	a, err := rpc.Ask(ctx, caller(f), 0, m)
	if err != nil {
		return 0, err
	}
	f.h.refresh(ctx)
	return int(a.Value), nil
}
