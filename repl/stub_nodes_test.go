package repl

import (
	"context"
	"maps"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/health"
	"dmalloc/internal/core/picture"
	"dmalloc/message"
)

// The stub reports three nodes that own every company. Killing or pausing one changes only the word for its state.

func (f *stub) Picture(context.Context) (client.Picture, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	one := message.NodeID(1)
	p := client.Picture{AtMS: 1_766_145_847_500, Cluster: "c0ffee", State: "healthy", Verdict: "healthy: 3 nodes, 1 company, all replicas available", Control: true, Ops: 12, P99US: 300, Mesh: true,
		Revive: [][]message.NodeID{}, Warnings: []string{}, Links: []picture.Link{}, Faults: []client.Fault{}, Events: []picture.Event{{ID: 1, AtMS: 1_766_145_847_000, Kind: "node", Text: "node 2 is \x1b[31mback"}}}
	c := picture.Company{ID: 1, Base: message.HeapBase, State: "healthy", Leader: &one, Term: 3, Used: 100, Capacity: 64 << 20, Allocations: 1}
	for id := range message.NodeID(3) {
		n := picture.Node{ID: id, State: f.states[id], Leads: []message.CompanyID{}, Owns: []message.CompanyID{1}, Memory: 200 << 20}
		if id == 1 {
			n.Leads, n.KillCosts = []message.CompanyID{1}, "company 1 would lose its majority and be unavailable until an owner returns"
		}
		p.Nodes = append(p.Nodes, n)
		c.Owners = append(c.Owners, picture.Owner{Node: id, Mark: map[bool]picture.Mark{true: picture.Leads, false: picture.Owns}[id == 1]})
	}
	p.Companies = append(p.Companies, c)
	return p, nil
}

func (f *stub) Status(context.Context) (health.Report, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	v := health.View{Directory: &f.directory, Said: map[message.NodeID]message.NodeStatus{}, Processes: maps.Clone(f.states), Faults: f.faults}
	for id, state := range f.states {
		if state == "alive" {
			v.Said[id] = message.NodeStatus{ID: id, CaughtUp: true, Replicas: named(f.directory.Companies, func(c message.Company) message.ReplicaStatus {
				return message.ReplicaStatus{Company: c.ID, Leader: new(message.NodeID), Term: 2}
			})}
		}
	}
	return health.Judge(v), nil
}

func (f *stub) Nodes(context.Context) ([]client.Node, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return named(f.directory.Nodes, func(n message.Node) client.Node { return client.Node{ID: n.ID, State: f.states[n.ID]} }), nil
}

// Companies have no leader while node 1 is paused.
func (f *stub) Companies(context.Context) ([]client.Company, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return named(f.directory.Companies, func(c message.Company) client.Company {
		x := client.Company{ID: c.ID, Owners: []message.NodeID{0, 1, 2}, Term: 2, Capacity: 64 << 20}
		if f.states[1] != "paused" {
			x.Leader = new(message.NodeID)
		}
		return x
	}), nil
}

func (f *stub) Failover(ctx context.Context, _ message.NodeID, down func(context.Context) error) (client.Failover, error) {
	return client.Failover{}, down(ctx)
}

// turn moves a node from one state to another.
func (f *stub) turn(id message.NodeID, to string, code message.Code, unless string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, ok := f.states[id]; !ok {
		return message.Errorf(message.NoSuchNode, "node %s does not exist; there are 0 to 2", id)
	}
	if f.states[id] == unless {
		return message.Errorf(code, "node %s is already %s", id, unless)
	}
	f.states[id] = to
	return nil
}

func (f *stub) Kill(ctx context.Context, id message.NodeID) error {
	return f.turn(id, "dead", message.AlreadyDead, "dead")
}

func (f *stub) Revive(ctx context.Context, id message.NodeID, wipe bool, progress func(string)) error {
	progress("catching up")
	return f.turn(id, "alive", message.AlreadyAlive, "alive")
}

func (f *stub) Pause(ctx context.Context, id message.NodeID) error {
	return f.turn(id, "paused", message.AlreadyDead, "dead")
}

func (f *stub) Return(_ context.Context, id message.NodeID, after time.Duration) error {
	f.record(client.AnyVersion, "return", id.String(), after.String())
	return nil
}

func (f *stub) Fault(_ context.Context, words string, lasts time.Duration) (client.Fault, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.faults = append(f.faults, client.Fault{ID: uint64(len(f.faults) + 1), Fault: words, LeftMS: lasts.Milliseconds()})
	return f.faults[len(f.faults)-1], nil
}
