package registers

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/registers"
	"dmalloc/message"
)

// RegisterAt returns one node's copy of a register, which may be older than what ReadRegister returns. NotWritten means that
// the node has no copy, and NoSuchNode that there is no such node.
func (rc RegisterClient) RegisterAt(ctx context.Context, node message.NodeID, address uint64) (Register, error) {
	return withinBudget(ctx, func(brief bool) (Register, error) {
		if brief { // a replica always sends its whole copy
			return Register{}, longValueError(message.MaxData)
		}
		return rc.copyAt(ctx, node, address)
	})
}

// copyAt implements RegisterAt.
func (rc RegisterClient) copyAt(ctx context.Context, node message.NodeID, address uint64) (Register, error) {
	id := message.RegisterID{Address: address}
	m := message.New(message.REGGET)
	m.SetRegister(id)
	a, err := rc.askNode(ctx, node, m)
	if err != nil {
		return Register{}, err
	}
	if registers.IsErased(id, a.Data) {
		return Register{}, erasure{erasedError(id)}
	}
	return Register{Address: address, Value: a.Data, Tag: a.Tag()}, nil
}

// ListRegisters lists up to limit of the registers that one node stores, in address order, starting at from. A shorter
// result means that there are no more.
func (rc RegisterClient) ListRegisters(ctx context.Context, node message.NodeID, from uint64, limit int) ([]Entry, error) {
	all := []Entry{}
	for len(all) < limit {
		m := message.New(message.REGLIST)
		m.SetRegister(message.RegisterID{Address: from})
		m.Value = uint64(min(limit-len(all), 1000)) // the number of rows in one reply
		m.Length = message.KnowsLayouts
		a, err := rc.askNode(ctx, node, m)
		if err != nil {
			return nil, err
		}

		var rows []struct {
			Space  message.Space `json:"space"`
			Erased bool          `json:"erased"`
			Entry
		}
		if err := json.Unmarshal(a.Data, &rows); err != nil {
			return nil, fmt.Errorf("decode the register list of node %s: %w", node, err)
		}
		for _, r := range rows {
			if r.Space == message.UserSpace && !r.Erased {
				all = append(all, r.Entry)
			}
		}

		if len(rows) < int(m.Value) {
			break
		}
		last := rows[len(rows)-1]
		if last.Space != message.UserSpace || last.Address == math.MaxUint64 { // the users' space, which comes first, has ended
			break
		}
		from = last.Address + 1
	}
	return all, nil
}

// askNode sends a request about a node's local state to that node.
func (rc RegisterClient) askNode(ctx context.Context, node message.NodeID, m *message.Message) (*message.Message, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	d := rc.rpc.Directory()
	if d.Node(node) == nil {
		return nil, message.Errorf(message.NoSuchNode, "node %s does not exist; node IDs range from 0 to %d", node, len(d.Nodes)-1)
	}

	a, err := rc.rpc.Call(ctx, node, m, 5*time.Second)
	switch {
	case ctx.Err() != nil || errors.Is(err, rpc.ErrSilent):
		return nil, message.Errorf(message.Timeout, "node %s is not responding and may be paused; resume it, or use another node", node)
	case err != nil:
		return nil, message.Errorf(message.Unavailable, "node %s is unreachable: %v; revive it, or use another node", node, err)
	}
	return a, a.Err()
}

// RegisterPlace returns the nodes that replicate a register. If it is signed, RegisterPlace also audits them and reports the
// liars.
func (rc RegisterClient) RegisterPlace(ctx context.Context, address uint64) (Placement, error) {
	if err := scope.Refuse(ctx); err != nil {
		return Placement{}, err
	}

	rc.rpc.Refresh(ctx)
	place := rc.placement()
	shard := ring.Shard(message.RegisterID{Address: address})
	out := Placement{Address: address, Shard: shard, Epoch: place.Epoch}
	for i, g := range place.Groups(shard) {
		nodes := make([]message.NodeID, len(g))
		for j, m := range g {
			nodes[j] = m.Node
		}
		slices.Sort(nodes)
		if i == 0 { // a second group exists only while the registers move
			out.Nodes = nodes
		} else {
			out.Next = nodes
		}
	}

	out.Signed = rc.rpc.Directory().Settings.Signed
	if out.Signed {
		liars := rc.collectLiars(ctx, &message.RegisterID{Address: address})
		out.Liars = slices.DeleteFunc(liars, func(l health.Liar) bool {
			return !slices.Contains(out.Nodes, l.Node) && !slices.Contains(out.Next, l.Node)
		})
	}
	return out, ctx.Err()
}
