package stub

import (
	"context"
	"maps"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// The stub reports three nodes that own every company. Killing or pausing one changes only the word for its state.

// Picture returns a fixed, healthy cluster, as `top` shows it. Its event contains an escape sequence, which the shell must
// escape.
func (f *Cluster) Picture(context.Context) (client.Picture, error) {
	f.Mu.Lock()
	defer f.Mu.Unlock()

	one := message.NodeID(1)
	p := client.Picture{
		AtMS:     1_766_145_847_500,
		Cluster:  "c0ffee",
		State:    "healthy",
		Verdict:  "healthy: 3 nodes, 1 company, all replicas available",
		Control:  true,
		Ops:      12,
		P99US:    300,
		Mesh:     true,
		Revive:   [][]message.NodeID{},
		Warnings: []string{},
		Links:    []picture.Link{},
		Faults:   []client.Fault{},
		Events:   []picture.Event{{ID: 1, AtMS: 1_766_145_847_000, Kind: "node", Text: "node 2 is \x1b[31mback"}},
	}
	c := picture.Company{
		ID:          1,
		Base:        message.HeapBase,
		State:       "healthy",
		Leader:      &one,
		Term:        3,
		Used:        100,
		Capacity:    64 << 20,
		Allocations: 1,
	}

	for id := range message.NodeID(3) {
		n := picture.Node{
			ID:     id,
			State:  f.NodeStates[id],
			Leads:  []message.CompanyID{},
			Owns:   []message.CompanyID{1},
			Memory: 200 << 20,
		}
		owner := picture.Owner{Node: id, Mark: picture.Owns}
		if id == 1 {
			n.Leads = []message.CompanyID{1}
			n.KillCosts = "company 1 would lose its majority and be unavailable until an owner returns"
			owner.Mark = picture.Leads
		}
		p.Nodes = append(p.Nodes, n)
		c.Owners = append(c.Owners, owner)
	}

	p.Companies = append(p.Companies, c)
	return p, nil
}

func (f *Cluster) Status(context.Context) (health.Report, error) {
	f.Mu.Lock()
	defer f.Mu.Unlock()

	v := health.View{
		Directory: &f.Metadata,
		Statuses:  map[message.NodeID]message.NodeStatus{},
		Processes: maps.Clone(f.NodeStates),
		Refusals:  f.Refusals,
		Faults:    f.Injected,
	}
	for id, state := range f.NodeStates {
		if state == "alive" {
			replicas := format.Map(f.Metadata.Companies, func(c message.Company) message.ReplicaStatus {
				return message.ReplicaStatus{Company: c.ID, Leader: new(message.NodeID), Term: 2}
			})
			v.Statuses[id] = message.NodeStatus{ID: id, CaughtUp: true, Replicas: replicas}
		}
	}
	return health.Evaluate(v), nil
}

func (f *Cluster) Nodes(context.Context) ([]client.Node, error) {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	nodes := format.Map(f.Metadata.Nodes, func(n message.Node) client.Node {
		return client.Node{ID: n.ID, State: f.NodeStates[n.ID], Refusal: f.Refusals[n.ID]}
	})
	return nodes, nil
}

// Companies reports node 0 as the leader of every company, and no leader while node 1 is paused.
func (f *Cluster) Companies(context.Context) ([]client.Company, error) {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	return format.Map(f.Metadata.Companies, func(c message.Company) client.Company {
		x := client.Company{ID: c.ID, Owners: []message.NodeID{0, 1, 2}, Term: 2, Capacity: 64 << 20}
		if f.NodeStates[1] != "paused" {
			x.Leader = new(message.NodeID)
		}
		return x
	}), nil
}

func (f *Cluster) Failover(
	ctx context.Context, _ message.NodeID, down func(context.Context) error,
) (client.Failover, error) {
	return client.Failover{}, down(ctx)
}

// setState changes a node's state to the value of to. If the node's state is the value of unless, it fails with code instead.
func (f *Cluster) setState(id message.NodeID, to string, code message.Code, unless string) error {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	if _, ok := f.NodeStates[id]; !ok {
		return message.Errorf(message.NoSuchNode, "node %s does not exist; there are 0 to 2", id)
	}
	if f.NodeStates[id] == unless {
		return message.Errorf(code, "node %s is already %s", id, unless)
	}
	f.NodeStates[id] = to
	return nil
}

func (f *Cluster) Kill(ctx context.Context, id message.NodeID) error {
	return f.setState(id, "dead", message.AlreadyDead, "dead")
}

func (f *Cluster) Revive(ctx context.Context, id message.NodeID, wipe bool, progress func(string)) error {
	progress("catching up")
	return f.setState(id, "alive", message.AlreadyAlive, "alive")
}

func (f *Cluster) Pause(ctx context.Context, id message.NodeID) error {
	return f.setState(id, "paused", message.AlreadyDead, "dead")
}

func (f *Cluster) Return(_ context.Context, id message.NodeID, after time.Duration) error {
	f.record(client.AnyVersion, "return", id.String(), after.String())
	return nil
}

func (f *Cluster) Fault(_ context.Context, words string, duration time.Duration) (client.Fault, error) {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	fault := client.Fault{ID: uint64(len(f.Injected) + 1), Fault: words, LeftMS: duration.Milliseconds()}
	f.Injected = append(f.Injected, fault)
	return fault, nil
}
