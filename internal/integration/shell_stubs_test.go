package integration_test

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"dmalloc/client"
	"dmalloc/message"
)

// Each of these stubs adds a state to a real heap that a small, healthy cluster in one process cannot reach.

// shellDamaged has a replica that differs from the others, and corrupt chunks in every snapshot.
type shellDamaged struct{ shellSteady }

func (h shellDamaged) Verify(ctx context.Context, company message.CompanyID, all bool) ([]client.Verified, error) {
	rows, err := h.Heap.Verify(ctx, company, all)
	for i := range rows {
		rows[i].Index, rows[i].Root = 17, strings.Repeat("c1", len(rows[i].Root)/2)
	}
	if page := message.Addr(message.HeapBase + 2*message.PageSize); all {
		rows = append(rows, client.Verified{Company: 2, Index: 5, Root: strings.Repeat("c2", 32), Owners: []message.NodeID{0, 1}, Differ: []message.NodeID{2}, Page: &page,
			Wrong: "node 2 is wrong about company 2 at index 5: it differs from nodes 0,1 first in the page at " + page.String()})
	}
	return rows, err
}

func (h shellDamaged) CheckSnapshot(ctx context.Context, id string) (client.SnapshotCheck, error) {
	c, err := h.Heap.CheckSnapshot(ctx, id)
	c.Nodes = append(c.Nodes, message.Checked{Node: 1, Pieces: 9, Mended: 2})
	return c, err
}

// shellLostCompany has a company 2 that has lost its majority, although the directory has not.
type shellLostCompany struct{ shellSteady }

func (h shellLostCompany) Survey(ctx context.Context, company message.CompanyID) (client.Recovery, error) {
	if company != 2 {
		return h.Heap.Survey(ctx, company)
	}
	return client.Recovery{Company: 2, Generation: 1, Node: 1, Index: 41, Survivors: []client.Survivor{{Node: 1, Index: 41}}, Missing: []message.NodeID{0, 2}}, nil
}

func (h shellLostCompany) Recover(ctx context.Context, company message.CompanyID, yes bool) (client.Recovery, error) {
	r, err := h.Survey(ctx, company)
	if err == nil && !yes {
		err = message.Errorf(message.InvalidArgument, "%s Nothing was done; say yes to go on", r.Loses())
	}
	return r, err
}

// shellPrograms has programs that compete for a page of the memory "busy", and have lost another page.
type shellPrograms struct {
	shellSteady
	accepted bool
}

func (h *shellPrograms) AcceptLoss(ctx context.Context, a message.Addr) error {
	h.accepted = true
	return h.Heap.AcceptLoss(ctx, a)
}

func (h *shellPrograms) Maps(ctx context.Context) ([]message.Mapped, error) {
	all, err := h.Heap.Maps(ctx)
	if i := slices.IndexFunc(all, func(m message.Mapped) bool { return m.Name == "busy" }); i >= 0 {
		m := &all[i]
		if m.Here, m.Elsewhere, m.Programs = 8192, 4096, []message.Program{{Pid: 4711, Name: "a.out"}, {Node: 1, Pid: 815, Name: "a.out"}}; !h.accepted {
			m.Lost = 4096
		}
		all = append(all, message.Mapped{Name: "a.out", Kind: message.PrivateMemory, Address: message.PrivateBase, Size: 2 << 30, Here: 512 << 20,
			Elsewhere: 1536 << 20, Copies: 1, Programs: m.Programs[:1]})
	}
	return all, err
}

func (h *shellPrograms) Mapds(ctx context.Context) map[message.NodeID]message.MapdReport {
	all, _ := h.Maps(ctx)
	return map[message.NodeID]message.MapdReport{0: {Memories: all}}
}

func (h *shellPrograms) Page(ctx context.Context, a message.Addr) (client.SharedPage, error) {
	p, err := h.Heap.Page(ctx, a)
	p.State, p.Holders, p.Version, p.Faults, p.Rate, p.WaitUS = "exclusive", []message.NodeID{1}, 9127, 18222, 9100, 41
	p.Uses = []message.PageUse{{Writer: "a.out 4711/4713"}, {Node: 1, Writer: "a.out 815/815", Offset: 64}}
	return p, err
}

func (h *shellPrograms) Hot(ctx context.Context) ([]client.SharedPage, error) {
	a, err := h.Named(ctx, "busy")
	if err != nil {
		return h.Heap.Hot(ctx)
	}
	p, err := h.Page(ctx, a)
	return []client.SharedPage{p}, err
}

// shellRemote reports the namespace "site" with the pager that was asked for, but never calls another cluster.
type shellRemote struct {
	shellSteady
	pager message.Pager
}

func (h *shellRemote) MakeNamespace(ctx context.Context, name string, p message.Pager) (message.Table, error) {
	if name != "site" {
		return h.Heap.MakeNamespace(ctx, name, p)
	}
	t, err := h.Heap.MakeNamespace(ctx, name, message.Pager{})
	h.pager, t.Pager = p, &p
	return t, err
}

func (h *shellRemote) Namespaces(ctx context.Context) ([]message.Table, error) {
	all, err := h.Heap.Namespaces(ctx)
	if i := slices.IndexFunc(all, func(t message.Table) bool { return t.Name == "site" }); i >= 0 {
		all[i].Pager = &h.pager
	}
	return all, err
}

func (h *shellRemote) Unsent(context.Context, string) (int, error) { return 0, nil }

// shellOddRegisters is always moving register 9, and has a job `say` whose result is its arguments, or else text that is not JSON.
type shellOddRegisters struct{ shellSteady }

func (h shellOddRegisters) RegisterPlace(ctx context.Context, address uint64) (client.RegisterPlace, error) {
	p, err := h.Heap.RegisterPlace(ctx, address)
	if address == 9 {
		p.Next = []message.NodeID{1, 2}
	}
	return p, err
}

func (h shellOddRegisters) RegisterMembers(ctx context.Context) (message.Registers, error) {
	r, err := h.Heap.RegisterMembers(ctx)
	if len(r.Members) == 1 {
		r.Next = []message.Member{{Node: 2, Incarnation: 1}}
	}
	return r, err
}

func (h shellOddRegisters) RunJob(ctx context.Context, q message.JobRequest) (message.JobResult, error) {
	if q.Job != "say" {
		return h.shellSteady.RunJob(ctx, q)
	}
	return message.JobResult{Job: q.Job, Result: []byte(cmp.Or(string(q.Args), "not JSON")), RemoteBytes: 3, Millis: 0.25}, nil
}

// shellManyRows cuts every result of a query short.
type shellManyRows struct{ shellSteady }

func (h shellManyRows) SQL(ctx context.Context, query string) (message.Rows, error) {
	rows, err := h.Heap.SQL(ctx, query)
	rows.More = true
	return rows, err
}
