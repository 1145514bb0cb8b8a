package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/command/hold"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/message"
)

// This file serves two kinds of log. RaftLogs compares the Raft logs of one company's replicas. Log lists the operations that the
// companies have applied, and reads those of each company from one replica.

// OnNode returns a context in which a Heap sends its requests for memory and keys to one node, without redirects or failover. They
// fail with Unavailable unless that node leads their company. SQL, Log, Stats and the election history come from that node alone.
// Names and tables are looked up as usual.
func OnNode(ctx context.Context, node message.NodeID) context.Context {
	return rpc.WithFixedNode(ctx, node)
}

func noSuchCompany(d *message.Directory, company message.CompanyID) error {
	return message.Errorf(message.InvalidArgument, "company %s does not exist; company IDs range from 0 to %d", company, len(d.Companies)-1)
}

// raftTail is how many entries of each log RaftLogs returns at least.
const raftTail = 16

// RaftLogs returns the Raft state and the newest log entries of a company's replicas. It asks each owner, and needs no majority.
// before is an earlier result or the zero View. For an owner that does not answer, the result has its last known state, taken
// from before or from the other owners. For a company under `raft hold`, the result also lists the pending messages.
func (ac AdminClient) RaftLogs(ctx context.Context, company message.CompanyID, before raftlog.View) (raftlog.View, error) {
	if err := scope.Refuse(ctx); err != nil {
		return raftlog.View{}, err
	}
	d := ac.rpc.Directory()
	c := d.Company(company)
	if c == nil {
		return raftlog.View{}, noSuchCompany(d, company)
	}

	// ask queries the selected replicas in parallel, and assembles a view from the latest answers of all replicas.
	all := unreachableOwners(c)
	ask := func(q raftlog.Query, selected func(*raftlog.Replica) bool) raftlog.View {
		var wg sync.WaitGroup
		for i := range all {
			if r := &all[i]; selected(r) {
				wg.Go(func() { ac.askReplica(ctx, company, q, r) })
			}
		}
		wg.Wait()
		nowMS := time.Now().UnixMilli()
		return raftlog.Assemble(company, all, before, nowMS, d.Settings.ElectionTimeout().Milliseconds())
	}
	v := ask(raftlog.Query{Tail: raftTail}, func(*raftlog.Replica) bool { return true })

	// Under `raft hold`, also collect the messages that the replicas have queued.
	var pending []raftlog.Message
	if v.Held() {
		var held []message.NodeID
		for _, r := range all {
			if r.Held {
				held = append(held, r.Node)
			}
		}
		// newStepper waits until the replicas have no work left, so their state must be read again.
		if s, err := ac.newStepper(ctx, company, held); err == nil {
			pending = s.pending()
			v = ask(raftlog.Query{Tail: raftTail}, func(r *raftlog.Replica) bool { return r.Held })
		}
	}

	// If one replica's log lags, the others must also report their entries at the indexes where it ends.
	indexes := v.Indexes(raftTail) // the indexes at which the logs are best compared
	v = ask(raftlog.Query{Tail: raftTail, Indexes: indexes}, func(r *raftlog.Replica) bool { return r.Lacks(indexes) })

	ac.addProcessStates(ctx, v.Replicas)
	ac.markPartitioned(ctx, d, c, v)
	v.Pending = pending
	return v, ctx.Err()
}

// unreachableOwners returns a company's replicas as they appear until they answer.
func unreachableOwners(c *message.Company) (all []raftlog.Replica) {
	for _, n := range c.OwnerNodes() {
		all = append(all, raftlog.Replica{Node: n, State: raftlog.Unreachable})
	}
	return all
}

// markPartitioned marks the voters that an injected fault separates from the leader or, if no leader reaches a majority, from a
// majority. It uses the launcher's list of faults, because a replica's own state shows a partition only after a timeout. Package
// health has the same rule.
func (ac AdminClient) markPartitioned(ctx context.Context, d *message.Directory, c *message.Company, v raftlog.View) {
	listFaults := ac.launcher.Faults
	if listFaults == nil {
		return
	}
	ctx, cancel := ac.rpc.WithTimeout(ctx, rpc.StatusWait)
	defer cancel()
	faults, _ := listFaults(ctx) // on failure, assume that there are none

	var voters []message.NodeID
	for _, o := range c.Owners {
		if !o.Joining {
			voters = append(voters, o.Node)
		}
	}
	cuts := health.CutBy(faults, len(d.Nodes))             // the cut links, by sender and receiver
	electable := health.MayLead(voters, len(voters), cuts) // the voters that can reach a majority

	for i := range v.Replicas {
		r := &v.Replicas[i]
		leader := r.Leader // the replica's own opinion, unless the view knows the leader
		if l := v.Leader(); l != nil {
			leader = &l.Node
		}
		// If there is a leader that can reach a majority, the link to it decides. Otherwise r itself must reach a majority.
		cutOff := !slices.Contains(electable, r.Node)
		if leader != nil && slices.Contains(electable, *leader) {
			toLeader := [2]message.NodeID{r.Node, *leader}
			fromLeader := [2]message.NodeID{*leader, r.Node}
			cutOff = cuts[toLeader] || cuts[fromLeader]
		}
		if cutOff && r.Answered() && slices.Contains(voters, r.Node) {
			r.State = raftlog.CutOff
		}
	}
}

// addProcessStates replaces "unreachable" with the state of the node's process, if the launcher knows that it does not run.
func (ac AdminClient) addProcessStates(ctx context.Context, all []raftlog.Replica) {
	states := ac.launcher.States
	unreachable := func(r raftlog.Replica) bool { return r.State == raftlog.Unreachable }
	if states == nil || !slices.ContainsFunc(all, unreachable) {
		return
	}

	ctx, cancel := ac.rpc.WithTimeout(ctx, rpc.StatusWait)
	defer cancel()
	nodes, _ := states(ctx) // on failure, the replicas stay "unreachable"
	for _, n := range nodes {
		if n.State != "dead" && n.State != "paused" {
			continue
		}
		for i := range all {
			if r := &all[i]; r.Node == n.ID && r.State == raftlog.Unreachable {
				r.State = n.State
			}
		}
	}
}

// askReplica replaces r with its node's answer, if there is one.
func (ac AdminClient) askReplica(ctx context.Context, company message.CompanyID, q raftlog.Query, r *raftlog.Replica) {
	reply, err := ac.rpc.Call(ctx, r.Node, raftlog.Request(company, q), rpc.StatusTimeout)
	if err != nil || reply.Status != message.Done {
		return
	}

	var answer raftlog.Replica
	err = json.Unmarshal(reply.Data, &answer)
	if err == nil && answer.Node == r.Node {
		*r = answer
	}
}

// logSource is the node whose copy of a company's operations Log shows.
type logSource struct {
	node   message.NodeID
	status message.ReplicaStatus
}

func (s logSource) leads() bool { return s.status.Leader != nil && *s.status.Leader == s.node }

// leaderlessNote tells the user that the operations come from a replica that does not lead.
func (s logSource) leaderlessNote() string {
	shown := fmt.Sprintf("showing the copy of node %s, which may be behind", s.node)
	if s.status.Held {
		return hold.Explain(s.status.Company, hold.NoLeader, shown)
	}
	return fmt.Sprintf("company %s has no reachable leader; %s", s.status.Company, shown)
}

// logSources chooses a node for each company: the leader in the highest term or, if there is none, the replica that has applied most.
func (ac AdminClient) logSources(ctx context.Context, d *message.Directory) map[message.CompanyID]logSource {
	replicas := map[message.CompanyID][]logSource{}
	ac.rpc.Broadcast(ctx, message.STATUS, func(n message.NodeID, a *message.Message) {
		var s message.NodeStatus
		if json.Unmarshal(a.Data, &s) == nil {
			for _, r := range s.Replicas {
				replicas[r.Company] = append(replicas[r.Company], logSource{n, r})
			}
		}
	})

	byTerm := func(a, b logSource) int { return cmp.Compare(a.status.Term, b.status.Term) }
	byProgress := func(a, b logSource) int { // the lowest node wins a tie
		return cmp.Or(cmp.Compare(a.status.Applied, b.status.Applied), cmp.Compare(b.node, a.node))
	}
	chosen := map[message.CompanyID]logSource{}
	for id, all := range replicas {
		term := slices.MaxFunc(all, byTerm).status.Term
		best := slices.MaxFunc(all, byProgress)
		leader := slices.IndexFunc(all, func(s logSource) bool { return s.leads() && s.status.Term == term })

		// A deposed leader may still claim to lead. Trust its claim only if at least half of the owners have answered, because
		// the silent ones are then too few to have elected a successor.
		c := d.Company(id)
		halfAnswered := c != nil && 2*len(all) >= len(c.Owners)
		if leader >= 0 && halfAnswered {
			best = all[leader]
		} else {
			best.status.Leader = nil // so that leads reports false, and the user is warned
		}
		chosen[id] = best
	}
	return chosen
}

// Log returns the last count operations of one company, or of all companies if all is set. They come from the companies' leaders.
// If a leader is unreachable, Log uses the most complete copy, and says so in a notice (see SetNotice in package client). The
// operations of different companies are ordered by the clocks of their nodes.
func (ac AdminClient) Log(ctx context.Context, company message.CompanyID, all bool, count int) ([]message.LogLine, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	d := ac.rpc.Directory()
	if !all && d.Company(company) == nil {
		return nil, noSuchCompany(d, company)
	}

	byNode, err := ac.assignLogSources(ctx, d, company, all)
	if err != nil {
		return nil, err
	}

	// Read the operations from all nodes in parallel, and merge them by the time at which they were applied.
	nodes := slices.Sorted(maps.Keys(byNode))
	parts := make([][]message.LogLine, len(nodes))
	errs := make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() { parts[i], errs[i] = ac.operations(ctx, n, byNode[n], count) })
	}
	wg.Wait()

	lines := slices.Concat(parts...)
	slices.SortStableFunc(lines, func(a, b message.LogLine) int {
		return cmp.Or(cmp.Compare(a.AppliedUS, b.AppliedUS), cmp.Compare(a.Company, b.Company))
	})
	if count > 0 {
		lines = lines[max(0, len(lines)-count):]
	}
	for i := range lines {
		lines[i].AppliedUS = 0 // it served for sorting, but callers must not take it for the time of the operation; see LogLine
	}
	return lines, cmp.Or(errs...)
}

// assignLogSources returns, for each node, the companies whose operations Log reads from it. It notifies the user of companies
// that are missing or may be out of date.
func (ac AdminClient) assignLogSources(
	ctx context.Context, d *message.Directory, company message.CompanyID, all bool,
) (map[message.NodeID][]message.CompanyID, error) {
	fixedNode, fixed := rpc.FixedNode(ctx) // fixed: the caller has chosen a node with OnNode, and only that one is asked
	sources := ac.logSources(ctx, d)

	byNode := map[message.NodeID][]message.CompanyID{}
	var notes []string
	for _, c := range d.Companies {
		if !all && c.ID != company {
			continue
		}
		source, found := sources[c.ID]
		if found {
			if !source.leads() && !fixed {
				notes = append(notes, source.leaderlessNote())
			}
			byNode[source.node] = append(byNode[source.node], c.ID)
			continue
		}

		// No owner of c has answered. That is an error only if the caller has asked for just this company.
		switch {
		case all && fixed: // one node need not have every company
		case all:
			notes = append(notes, fmt.Sprintf("company %s is missing, because all its owners are unreachable", c.ID))
		case fixed:
			return nil, message.Errorf(message.Unavailable, "node %s is unreachable, or has no replica of company %s", fixedNode, c.ID)
		default:
			return nil, message.Errorf(message.Unavailable,
				"all owners of company %s (%s) are unreachable; restart one of them", c.ID, rpc.Nodes(c.OwnerNodes()))
		}
	}
	if len(byNode) == 0 {
		return nil, cmp.Or(ctx.Err(), error(message.Errorf(message.Unavailable, "no node is reachable")))
	}

	if fixed {
		notes = []string{fmt.Sprintf("showing the copy of node %s, which may be behind", fixedNode)}
	}
	if len(notes) > 0 {
		ac.rpc.Notify(strings.Join(notes, "; "))
	}
	return byNode, nil
}

// logTimeout limits the wait for one company's operations.
const logTimeout = 5 * time.Second

// operations returns the last count operations of each of a node's companies. It asks for one at a time, because a node runs only a
// few queries at once.
func (ac AdminClient) operations(
	ctx context.Context, n message.NodeID, companies []message.CompanyID, count int,
) (all []message.LogLine, err error) {
	for _, id := range companies {
		m := message.New(message.LOG)
		m.Company = id
		message.Set(m, message.LogRequest{Count: uint64(count), Details: true})
		soon, cancel := ac.rpc.WithTimeout(ctx, logTimeout)
		a, err := ac.rpc.AskNode(soon, n, m)
		cancel()

		var lines []message.LogLine
		if err == nil {
			err = json.Unmarshal(a.Data, &lines)
		}
		if err != nil {
			return nil, err
		}
		all = append(all, lines...)
	}
	return all, nil
}
