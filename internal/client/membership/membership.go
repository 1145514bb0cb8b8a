package membership

import (
	"context"
	"encoding/json"

	"dmalloc/internal/client/rpc"
	"dmalloc/message"
)

// Admit adds a node to the directory and returns its ID. n.Key, which the node has chosen at random, identifies it: a second call
// with the same key returns the same ID.
func Admit(ctx context.Context, cl *rpc.Client, n message.Node) (message.NodeID, error) {
	m := message.New(message.ADMIT)
	m.Data = message.JSON(n)
	a, err := cl.Ask(ctx, rpc.DirectoryCompany, m)
	if err != nil {
		return message.NoNode, err
	}
	cl.Refresh(ctx) // learn the address of the new node
	return message.NodeID(a.Value), nil
}

// Dismiss starts draining a node: its replicas begin to move to other nodes.
func Dismiss(ctx context.Context, cl *rpc.Client, n message.NodeID) error {
	return changeNode(ctx, cl, message.DISMISS, n)
}

// Gone permanently removes a dismissed node from the directory. It fails with Busy while the node still holds data.
func Gone(ctx context.Context, cl *rpc.Client, n message.NodeID) error {
	return changeNode(ctx, cl, message.GONE, n)
}

// changeNode sends the directory an operation whose only argument is a node.
func changeNode(ctx context.Context, cl *rpc.Client, op message.Op, n message.NodeID) error {
	m := message.New(op)
	m.Value = uint64(n)
	return cl.ChangeDirectory(ctx, m)
}

// Raise gives the cluster the latest data format, and returns that format. It fails if a running member lacks it.
func Raise(ctx context.Context, cl *rpc.Client) (format int, err error) {
	m := message.New(message.UPGRADE)
	m.Value = message.LatestFormat
	a, err := cl.Ask(ctx, rpc.DirectoryCompany, m)
	if err != nil {
		return 0, err
	}

	// The leaders must follow the new rules by the time the user is told.
	cl.CurrentDirectory(ctx)
	cl.PublishDirectory(ctx)
	return int(a.Value), nil
}

// HasReplica asks a company's leader whether a replica is a member, voting or not. The leader confirms with a majority first.
func HasReplica(ctx context.Context, cl *rpc.Client, company message.CompanyID, replica uint64) (is bool, err error) {
	m := message.New(message.MEMBER)
	m.Value = replica
	a, err := cl.Ask(ctx, company, m)
	if err == nil {
		err = json.Unmarshal(a.Data, &is)
	}
	return is, err
}

// Replica returns the status that a node reports for one of its replicas, or the zero value if it does not respond.
func Replica(
	ctx context.Context,
	cl *rpc.Client,
	node message.NodeID,
	company message.CompanyID,
	replica uint64,
) (status message.ReplicaStatus) {
	for _, r := range cl.NodeStatus(ctx, node).Replicas {
		if r.Company == company && r.Replica == replica {
			return r
		}
	}
	return status
}

// Applied returns the index of the last log entry that a replica has applied, or 0 if its node does not report it.
func Applied(ctx context.Context, cl *rpc.Client, node message.NodeID, company message.CompanyID, replica uint64) uint64 {
	return Replica(ctx, cl, node, company, replica).Applied
}
