package client

import (
	"context"
	"encoding/json"

	"dmalloc/client/internal/rpc"
	"dmalloc/internal/core/cluster/packing"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// ForNodes has the methods that nodes, the launcher, the shell and benchmarks need. Programs that use the heap need none of them.
// Heap embeds it, so they can be called on a Heap.
type ForNodes struct{ h *Heap }

// Change commits a change to the directory. op is BOOT, RETIRE, REPLACE or another directory operation, and v is its argument,
// which is sent as JSON.
func (f ForNodes) Change(ctx context.Context, op message.Op, v any) error {
	return rpc.Change(ctx, caller(f), op, v)
}

// changeDirectory sends m to the directory's company, and returns a refusal as an error.
func (h *Heap) changeDirectory(ctx context.Context, m *message.Message) error {
	if h.commitPoint.Matches(m) { // m decides a change that runs under an idempotency key
		return h.commitPoint.Send(ctx, caller{h}, m)
	}
	_, err := rpc.Ask(ctx, caller{h}, directoryCompany, m)
	return err
}

// CommitPlanned commits a change to the directory that package ring has planned. c.Op determines which field of c is its
// argument.
func (f ForNodes) CommitPlanned(ctx context.Context, c ring.Change) error {
	switch c.Op {
	case message.MOVE:
		return f.Change(ctx, c.Op, c.Move)
	case message.NEEDS:
		return f.Change(ctx, c.Op, c.Needs)
	case message.FOUND:
		return f.Change(ctx, c.Op, c.Company)
	case message.REGCHANGE:
		m := message.New(c.Op)
		m.Data = message.JSON(c.Nodes)
		message.Set(m, message.RegChangeRequest{Planned: true, Epoch: c.Epoch})
		return f.h.changeDirectory(ctx, m)
	case message.REGLAYOUT:
		m := message.New(c.Op)
		m.Value = c.Epoch
		m.Data = message.JSON(c.Layout)
		return f.h.changeDirectory(ctx, m)
	case message.GONE:
		return f.Gone(ctx, c.Node)
	}
	return nil // package ring plans no other operations
}

// Admit adds a node to the directory and returns its ID. n.Key, which the node has chosen at random, identifies it: a second call
// with the same key returns the same ID.
func (f ForNodes) Admit(ctx context.Context, n message.Node) (message.NodeID, error) {
	m := message.New(message.ADMIT)
	m.Data = message.JSON(n)
	a, err := rpc.Ask(ctx, caller(f), directoryCompany, m)
	if err != nil {
		return message.NoNode, err
	}
	f.h.refresh(ctx) // learn the address of the new node
	return message.NodeID(a.Value), nil
}

// Dismiss starts draining a node: its replicas begin to move to other nodes.
func (f ForNodes) Dismiss(ctx context.Context, n message.NodeID) error {
	return f.h.changeNode(ctx, message.DISMISS, n)
}

// Gone permanently removes a dismissed node from the directory. It fails with Busy while the node still holds data.
func (f ForNodes) Gone(ctx context.Context, n message.NodeID) error {
	return f.h.changeNode(ctx, message.GONE, n)
}

// changeNode sends the directory an operation whose only argument is a node.
func (h *Heap) changeNode(ctx context.Context, op message.Op, n message.NodeID) error {
	m := message.New(op)
	m.Value = uint64(n)
	return h.changeDirectory(ctx, m)
}

// Knows reports whether a node has a directory at least as new as d.
func (f ForNodes) Knows(ctx context.Context, n message.NodeID, d *message.Directory) bool {
	return rpc.Knows(ctx, caller(f), n, d)
}

// RegistersMoved tells the directory that the registers have completed the membership change of an epoch.
func (f ForNodes) RegistersMoved(ctx context.Context, epoch uint64) error {
	m := message.New(message.REGDONE)
	m.Value = epoch
	_, err := rpc.Ask(ctx, caller(f), directoryCompany, m)
	return err
}

// Ask sends a node a message about the node itself, such as STATUS, and waits for the reply until ctx ends. Unavailable means that
// the node does not respond.
func (f ForNodes) Ask(ctx context.Context, n message.NodeID, m *message.Message) (*message.Message, error) {
	return rpc.AskNode(ctx, caller(f), n, m)
}

// Replica returns the status that a node reports for one of its replicas, or the zero value if it does not respond.
func (f ForNodes) Replica(
	ctx context.Context,
	node message.NodeID,
	company message.CompanyID,
	replica uint64,
) (status message.ReplicaStatus) {
	for _, r := range rpc.NodeStatus(ctx, caller(f), node).Replicas {
		if r.Company == company && r.Replica == replica {
			return r
		}
	}
	return status
}

// Applied returns the index of the last log entry that a replica has applied, or 0 if its node does not report it.
func (f ForNodes) Applied(ctx context.Context, node message.NodeID, company message.CompanyID, replica uint64) uint64 {
	return f.Replica(ctx, node, company, replica).Applied
}

// Member asks a company's leader whether a replica is a member, voting or not. The leader confirms with a majority first.
func (f ForNodes) Member(ctx context.Context, company message.CompanyID, replica uint64) (is bool, err error) {
	m := message.New(message.MEMBER)
	m.Value = replica
	a, err := rpc.Ask(ctx, caller(f), company, m)
	if err == nil {
		err = json.Unmarshal(a.Data, &is)
	}
	return is, err
}

// Forward sends m to the leader of a company on behalf of a node. Lease holders use it to pass on their clients' requests, and
// other services of a node for requests of their own. m keeps its sequence number if it has one, so that a client's request is
// applied once whichever route it takes. Forward does not go through lease holders, and it returns a Leased reply instead of
// waiting for the conflicting lease.
//
// A write-back gets special treatment. That is a WRITE with the flag WriteBack, with which a holder stores the bytes that it has
// cached. A company refuses a retry with TooOld if it can no longer tell whether it has applied the request. For other requests
// that ends the matter, but the cached bytes must not be lost, so Forward sends a write-back once more. Applying it twice is
// safe, because nothing else can change those bytes meanwhile. It keeps its sequence number, so that a delayed copy cannot
// overwrite a later write.
func (f ForNodes) Forward(ctx context.Context, company message.CompanyID, m *message.Message) (*message.Message, error) {
	if m.Op.Logged() && m.Seq == 0 {
		f.h.assignSeq(m)
		defer f.h.seqs.End(m.Seq)
	}

	isWriteBack := m.Op == message.WRITE && m.Flags&message.WriteBack != 0
	if isWriteBack {
		// The first try is a recursive call without the flag. After TooOld, the code below makes the second.
		m.Flags &^= message.WriteBack
		reply, err := f.Forward(ctx, company, m)
		if err != nil || reply.Status != message.TooOld {
			return reply, err
		}
	}

	r := f.h.request(ctx, company, m)
	defer r.close()
	r.intent.forwarded = true // makes a Leased reply final
	return r.run(ctx).answer()
}

// Settle completes a two-phase commit whose client has gone silent. company has prepared its part of the transaction txn, or has
// reserved its part of an allocation that spans companies. Settle asks home, the company that records the decision, for the
// outcome. It then commits or aborts the part in company.
//
// Owners call it for abandoned parts, and so does a client that creates a snapshot.
func (f ForNodes) Settle(ctx context.Context, company, home message.CompanyID, txn message.Txn) error {
	m := message.New(message.OUTCOME)
	m.Txn = txn
	m.SetAcks(message.AcksMajority) // only the client's reply has to wait for all owners
	answer, err := rpc.Ask(ctx, caller(f), home, m)
	if err != nil {
		return err
	}

	// A reservation for a spanning allocation is committed with CONFIRM, and a prepared transaction with COMMITPREPARED.
	end := message.New(message.ABORT)
	if answer.OutcomeReply().Committed {
		end = message.New(message.CONFIRM)
		end.Address = answer.Address
		if end.Address == 0 { // the reply has no allocation, so this is a prepared transaction and not a reservation
			end.Op = message.COMMITPREPARED
		}
	}
	end.Txn = txn
	_, err = rpc.Ask(ctx, caller(f), company, end)
	return err
}

// Conclude runs the second phase of a transaction that its home company has committed. It sends the commit to the other
// companies, and then lets the home forget the transaction (FINISH). The committing client normally calls it, often in the
// background. If that fails, the cluster completes the transaction.
func (f ForNodes) Conclude(ctx context.Context, home message.CompanyID, txn message.Txn, others []message.CompanyID) error {
	err := wait.Each(others, func(c message.CompanyID) error {
		err := f.h.sendTxnOp(ctx, c, message.COMMITPREPARED, txn)
		if message.CodeOf(err) == message.NotAllocated { // committed long ago, and forgotten since
			return nil
		}
		return err
	})
	if err != nil {
		return err
	}
	return f.h.sendTxnOp(ctx, home, message.FINISH, txn)
}

// sendTxnOp sends a company an operation whose only argument is a transaction.
func (h *Heap) sendTxnOp(ctx context.Context, c message.CompanyID, op message.Op, txn message.Txn) error {
	m := message.New(op)
	m.Txn = txn
	_, err := rpc.Ask(ctx, caller{h}, c, m)
	return err
}

// ReleaseParts frees the parts of a freed allocation in other companies, and then its address range in its home company. Free calls
// it, and so do owners when a Free was interrupted.
func (f ForNodes) ReleaseParts(
	ctx context.Context,
	home message.CompanyID,
	a message.Addr,
	txn message.Txn,
	parts []message.Block,
) error {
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
	m.Txn = txn
	m.Address = a
	_, err = rpc.Ask(ctx, caller(f), home, m)
	return err
}

// Roomiest returns the company in which to allocate next, or false if none seems to have size bytes. A node uses it to choose
// where to preallocate blocks.
func (f ForNodes) Roomiest(size uint64) (message.CompanyID, bool) {
	return f.h.chooseCompany(packing.ByHosts, size, nil)
}

// SetFreeSpace sets this client's estimate of a company's free space, on which Roomiest bases its choice.
func (f ForNodes) SetFreeSpace(c message.CompanyID, bytes uint64) { f.h.setFreeSpace(c, bytes) }

// Raise gives the cluster the latest data format, and returns that format. It fails if a running member lacks it.
func (f ForNodes) Raise(ctx context.Context) (format int, err error) {
	m := message.New(message.UPGRADE)
	m.Value = message.LatestFormat
	a, err := rpc.Ask(ctx, caller(f), directoryCompany, m)
	if err != nil {
		return 0, err
	}

	// The leaders must follow the new rules by the time the user is told.
	rpc.CurrentDirectory(ctx, caller(f))
	rpc.PublishDirectory(ctx, caller(f))
	return int(a.Value), nil
}
