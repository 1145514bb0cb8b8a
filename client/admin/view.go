package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sort"
	"time"

	"dmalloc/client/control"
	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/election"
	"dmalloc/internal/core/ring"
	"dmalloc/message"
)

// Company is a row of Heap.Companies: what the directory knows of a company, and what its owners say.
type Company struct {
	ID          message.CompanyID `json:"id"`
	Base        message.Addr      `json:"base"`
	Limit       message.Addr      `json:"limit"`
	Owners      []message.NodeID  `json:"owners"`
	Leader      *message.NodeID   `json:"leader"` // nil while it has none
	Term        uint64            `json:"term"`
	Used        uint64            `json:"used"`
	Capacity    uint64            `json:"capacity"`
	Room        uint64            `json:"room"` // the largest allocation that fits into it
	Allocations uint64            `json:"allocations"`
	Alive       int               `json:"alive"` // owners that answer
	// Missing is how many more owners ought to answer. Moves are the changes of its owners that are under way.
	Missing int      `json:"missing,omitempty"`
	Moves   []Moving `json:"moves,omitempty"`
}

// Moving is a replica that joins a company or leaves it.
type Moving struct {
	Node    message.NodeID `json:"node"`
	Replica uint64         `json:"replica"`
	Instead uint64         `json:"instead,omitempty"` // the replica that it replaces
	Leaving bool           `json:"leaving,omitempty"` // it leaves, or has failed to join
	Applied uint64         `json:"applied"`           // while it joins: the index of the last log entry that it has,
	Of      uint64         `json:"of"`                // and of the last one that the company has
}

// homeless is after how long without a sign of life another node takes the place of the user's.
const homeless = time.Second

// Directory returns the directory as a node has it now: the nodes, the companies and the settings. If no node answers, it
// is the one that was seen last. Callers must not change it.
func (h AdminClient) Directory(ctx context.Context) (*message.Directory, error) {
	if err := scope.Refuse(ctx); err != nil {
		return h.backend.Directory(), err
	}
	h.backend.Refresh(ctx)
	return h.backend.Directory(), ctx.Err()
}

// statuses asks every node how it is.
func (h AdminClient) statuses(ctx context.Context) map[message.NodeID]message.NodeStatus {
	all := map[message.NodeID]message.NodeStatus{}
	rpc.Broadcast(ctx, h.backend, message.STATUS, func(n message.NodeID, a *message.Message) {
		var s message.NodeStatus
		if json.Unmarshal(a.Data, &s) == nil {
			all[n] = s
		}
	})
	h.backend.ChooseHome(func(n message.NodeID) bool {
		_, answers := all[n]
		return answers || n == h.backend.Home() && time.Since(h.backend.LastHeard(n)) < homeless
	})
	return all
}

// Nodes lists the nodes, dead ones too.
func (h AdminClient) Nodes(ctx context.Context) ([]control.Node, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	var processes []control.Node
	if h.backend.Launcher().States != nil {
		processes, _ = h.backend.Launcher().States(ctx) // without a launcher there are still the nodes' own words
	}
	h.backend.Refresh(ctx) // nodes come and go
	said := h.statuses(ctx)
	d := h.backend.Directory()
	present := d.Present()
	nodes := make([]control.Node, len(present))
	defer func() {
		for i := range nodes {
			nodes[i].Detector, nodes[i].DetectorMS = believed(nodes[i].ID, said)
		}
	}()
	for i, n := range present {
		out := control.Node{ID: n.ID, State: "dead", Address: n.Address, HTTP: n.HTTP, Host: n.Host, Boot: n.Boot, Leaving: n.Leaving, Leads: []message.CompanyID{}, Owns: []message.CompanyID{}}
		// Of a node that joined by itself the launcher knows nothing.
		if !slices.ContainsFunc(processes, func(p control.Node) bool { return p.ID == n.ID }) {
			out.State = "unknown"
		}
		for _, p := range processes {
			if p.ID == n.ID {
				out.State, out.Pid = p.State, p.Pid
				if p.Address != "" {
					out.Address, out.HTTP = p.Address, p.HTTP
				}
			}
		}
		// What the launcher says of a process is newer than an answer that was under way when it stopped.
		if s, ok := said[n.ID]; ok && out.State != "paused" && out.State != "dead" {
			if out.State == "unknown" {
				out.State = "alive"
			}
			out.Pid, out.Address, out.HTTP, out.Memory, out.Boot, out.Cache = s.Pid, s.Address, s.HTTP, s.Memory, s.Boot, s.Cache.Bytes
			out.MemoryUse = s.MemoryUse
			for _, r := range s.Replicas {
				if r.Company != 0 && r.Leader != nil && *r.Leader == n.ID {
					out.Leads = append(out.Leads, r.Company)
				}
			}
		}
		for _, c := range d.Companies[1:] { // of the heap
			for _, o := range c.Owners {
				if o.Node == n.ID && !o.Joining {
					out.Owns = append(out.Owns, c.ID)
				}
			}
		}
		nodes[i] = out
	}
	return nodes, ctx.Err()
}

// believed is what most of the answering nodes' failure detectors say of a node, and the longest time for
// which one of them has said so.
func believed(id message.NodeID, said map[message.NodeID]message.NodeStatus) (state string, forMS int64) {
	votes, longest := map[string]int{}, map[string]int64{}
	for from, s := range said {
		for _, b := range s.Detector {
			if b.Node == id && (from != id || len(said) == 1) {
				votes[b.State]++
				longest[b.State] = max(longest[b.State], b.ForMS)
			}
		}
	}
	for s, n := range votes {
		if n > votes[state] || n == votes[state] && s > state {
			state = s
		}
	}
	return state, longest[state]
}

// Companies lists the companies: who owns and leads each one, and how full it is. Company 0, the directory, comes first.
func (h AdminClient) Companies(ctx context.Context) ([]Company, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	h.backend.Refresh(ctx) // replicas that were replaced have other ids than those of an older directory
	said := h.statuses(ctx)
	d := h.backend.Directory()
	out := make([]Company, len(d.Companies))
	for i, c := range d.Companies {
		x := Company{ID: c.ID, Base: c.Base, Limit: c.Limit, Capacity: c.Capacity}
		var applied uint64
		for _, o := range c.Owners {
			if !o.Joining {
				x.Owners = append(x.Owners, o.Node)
			}
			if o.Joining || o.Leaving {
				x.Moves = append(x.Moves, Moving{Node: o.Node, Replica: o.Replica, Instead: o.Instead, Leaving: o.Leaving})
			}
			s, ok := said[o.Node]
			if !ok {
				continue
			}
			for _, r := range s.Replicas {
				if r.Company != c.ID || r.Replica != o.Replica {
					continue
				}
				if o.Joining { // it has no vote yet, and its state is behind
					x.Moves[len(x.Moves)-1].Applied = r.Applied
					continue
				}
				x.Alive++
				if r.Applied >= applied {
					applied, x.Used, x.Room, x.Allocations = r.Applied, r.Used, r.Room, r.Count
				}
				// Only who says it of itself leads: a follower may not have heard of a death yet.
				if r.Leader != nil && *r.Leader == o.Node && r.Term >= x.Term {
					node := o.Node
					x.Leader, x.Term = &node, r.Term
				}
			}
		}
		if x.Alive*2 <= len(x.Owners) {
			x.Leader = nil // it may believe to lead, but can do nothing
		}
		for j := range x.Moves {
			x.Moves[j].Of = applied
		}
		x.Missing = max(0, Wanted(d, c.ID)-x.Alive)
		out[i] = x
	}
	return out, ctx.Err()
}

// Wanted is how many owners a company should have with the nodes that there are.
func Wanted(d *message.Directory, id message.CompanyID) int {
	nodes := 0
	for _, n := range d.Nodes {
		if !n.Gone && !n.Leaving {
			nodes++
		}
	}
	if id == 0 {
		return min(ring.DirectoryOwners, nodes)
	}
	return min(max(d.Settings.Replicas, 1), nodes)
}

// Lacking is how many living owners a company needs to have as many as it should. An owner does not count if another replica
// joins on the same node: then it has lost its disk.
func Lacking(d *message.Directory, id message.CompanyID, alive func(message.NodeID) bool) int {
	c := d.Company(id)
	if c == nil {
		return 0
	}
	lacks := Wanted(d, id)
	for _, o := range c.Owners {
		lost := slices.ContainsFunc(c.Owners, func(j message.Owner) bool { return j.Joining && j.Node == o.Node })
		if !o.Joining && !lost && alive(o.Node) {
			lacks--
		}
	}
	return max(0, lacks)
}

// Elections lists who led which company and when, as far as any node remembers.
func (h AdminClient) Elections(ctx context.Context) ([]message.Tenure, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	var all [][]message.Tenure
	rpc.Broadcast(ctx, h.backend, message.ELECTIONS, func(_ message.NodeID, a *message.Message) {
		var t []message.Tenure
		if json.Unmarshal(a.Data, &t) == nil {
			all = append(all, t)
		}
	})
	return election.Merge(all...), ctx.Err()
}

// home is the node that answers for the user's node: that one, or the next that lives.
func (h AdminClient) home(ctx context.Context, m func() *message.Message, most time.Duration) (*message.Message, error) {
	d := h.backend.Directory()
	var last error
	around := d.From(h.backend.StartNode())
	for i := range around {
		n := around[i].ID
		wait := most
		if i+1 < len(around) && time.Since(h.backend.LastHeard(n)) > time.Second {
			wait = rpc.StatusWait
			if a, err := h.backend.Call(ctx, n, message.New(message.TEST), rpc.StatusWait); err != nil || a.Status != message.Done {
				last = err
				continue
			}
			wait = most
		}
		a, err := h.backend.Call(ctx, n, m(), wait)
		if err == nil {
			if i > 0 {
				h.backend.Notify(fmt.Sprintf("node %s does not answer; this is from node %s", h.backend.ConnectedNode(), n))
			}
			return a, a.Err()
		}
		last = err
		if ctx.Err() != nil {
			break
		}
	}
	if errors.Is(last, context.DeadlineExceeded) {
		return nil, message.Errorf(message.Timeout, "node %s has not answered within the command's time; ask for less, or give it more with set timeout", h.backend.ConnectedNode())
	}
	return nil, message.Errorf(message.Unavailable, "no node answers: %v", last)
}

// SQL runs a read-only query on the page table of the user's node, which has what is or was on that node. Numbers in the rows are
// of type json.Number.
func (h AdminClient) SQL(ctx context.Context, query string) (message.Rows, error) {
	if err := scope.Refuse(ctx); err != nil {
		return message.Rows{}, err
	}
	var rows message.Rows
	a, err := h.home(ctx, func() *message.Message {
		m := message.New(message.SQL)
		m.Data = []byte(query)
		return m
	}, 10*time.Second)
	if err != nil {
		return rows, err
	}
	numbers := json.NewDecoder(bytes.NewReader(a.Data))
	numbers.UseNumber() // SQLite's integers have 64 bits, a float64 keeps 53
	err = numbers.Decode(&rows)
	return rows, err
}

// Log returns the last count operations of one company, or of all if all is set. They come from the page table of the user's
// node, or from an owner's if the node has nothing of the company.
func (h AdminClient) Log(ctx context.Context, company message.CompanyID, all bool, count int) ([]message.LogLine, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	d := h.backend.Directory()
	if !all && d.Company(company) == nil {
		return nil, message.Errorf(message.InvalidArgument, "company %s does not exist; there are 0 to %d", company, len(d.Companies)-1)
	}
	ask := func() *message.Message {
		m := message.New(message.LOG)
		m.Company, m.Value = company, uint64(count)
		if all {
			m.Size = 1
		}
		return m
	}
	var a *message.Message
	var err error
	if all || slices.ContainsFunc(d.Company(company).Owners, func(o message.Owner) bool { return o.Node == h.backend.ConnectedNode() }) {
		a, err = h.home(ctx, ask, 5*time.Second)
	} else {
		// The home node holds nothing of that company: ask one that does.
		err = message.Errorf(message.Unavailable, "none of the owners of company %s, %s, answers; revive one", company, rpc.NodeList(d.Company(company).OwnerNodes()))
		for _, o := range d.Company(company).Owners {
			if got, e := h.backend.Call(ctx, o.Node, ask(), rpc.StatusWait); e == nil && got.Status == message.Done {
				a, err = got, nil
				break
			}
		}
	}
	if err != nil {
		return nil, err
	}
	var lines []message.LogLine
	err = json.Unmarshal(a.Data, &lines)
	return lines, err
}

// Stats returns the counters and latencies of all nodes that answer, in the order of their ids.
func (h AdminClient) Stats(ctx context.Context) ([]message.NodeStats, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	var all []message.NodeStats
	if one, two := h.backend.TakeReadCounts(); one+two > 0 { // reads that no node has heard of
		m := message.New(message.STATS)
		m.Seq, m.Low = one, two
		_, _ = h.backend.Call(ctx, h.backend.Directory().From(h.backend.StartNode())[0].ID, m, rpc.StatusWait)
	}
	rpc.Broadcast(ctx, h.backend, message.STATS, func(_ message.NodeID, a *message.Message) {
		var s message.NodeStats
		if json.Unmarshal(a.Data, &s) == nil {
			all = append(all, s)
		}
	})
	sort.Slice(all, func(i, j int) bool { return all[i].Node < all[j].Node })
	if len(all) == 0 {
		return nil, message.Errorf(message.Unavailable, "no node answers")
	}
	return all, ctx.Err()
}

// Lead makes a node the leader of a company, and returns when it leads. The node must own the company, or the error is an
// InvalidArgument.
func (h AdminClient) Lead(ctx context.Context, company message.CompanyID, node message.NodeID) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}
	d := h.backend.Directory()
	c := d.Company(company)
	if c == nil {
		return message.Errorf(message.InvalidArgument, "company %s does not exist; there are 0 to %d", company, len(d.Companies)-1)
	}
	if d.Node(node) == nil {
		return message.Errorf(message.NoSuchNode, "node %s does not exist; there are 0 to %d", node, len(d.Nodes)-1)
	}
	owner := false
	for _, o := range c.Owners {
		owner = owner || (o.Node == node && !o.Joining)
	}
	if !owner {
		return message.Errorf(message.InvalidArgument, "node %s does not own company %s; its owners are %s", node, company, rpc.NodeList(c.OwnerNodes()))
	}
	for {
		m := message.New(message.LEADER)
		m.Value = uint64(node)
		a, err := h.backend.Do(ctx, company, m)
		if err == nil {
			err = a.Err()
		}
		if err != nil {
			return err
		}
		least := uint64(0) // the node may have led before, and not have heard yet that it does no longer
		if l, known := h.backend.Leaders().Get(company); known {
			if least = l.Term; l.Node != node {
				least++
			}
		}
		for range 10 {
			ask := message.New(message.WHOISLEADER)
			ask.Company = company
			if a, err := h.backend.Call(ctx, node, ask, rpc.StatusWait); err == nil && a.Op == message.LEADEROK && a.Final == node && a.Term >= least {
				h.backend.Leaders().Learn(company, node, a.Term)
				return nil
			}
			select {
			case <-time.After(20 * time.Millisecond):
			case <-ctx.Done():
				return message.Errorf(message.Timeout, "node %s does not lead company %s yet, but may do so later; `leaders` shows it", node, company)
			}
		}
	}
}
