package admin

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/health"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

func clusterVerbs() []repl.Verb {
	return []repl.Verb{
		{Name: "kill", Destructive: true, Forms: []string{"ID [--for DURATION] [--power] [--machine] [--yes]", "all --power [--for DURATION] [--yes]"}, Run: kill, Effects: []repl.Effect{repl.NoChange}, Long: true,
			Does: "kill a node's process with SIGKILL",
			Each: []string{
				"kill a node's process with SIGKILL",
				"simulate a power failure of the whole cluster",
			},
			More:     "The command waits until the companies that the node led have elected new leaders, and reports how long that took. An interactive shell asks for confirmation if a company would lose its majority. With --for, the launcher revives the node after DURATION. --power simulates a power failure: writes that the node has not synced to disk are dropped or torn. `kill all --power` restarts the nodes after DURATION (default 1s) and waits until they have caught up. To shut the cluster down, use `exit`.",
			Examples: []string{"kill 2", "kill 2 --yes", "kill 2 --for 5s", "kill 2 --power", "kill all --power --yes"}},
		{Name: "revive", Forms: []string{"ID [--wipe] [--yes]"}, Run: revive, Effects: []repl.Effect{repl.NoChange}, Long: true,
			Does:     "restart a dead node and wait until it catches up",
			More:     "--wipe deletes the node's data before the restart. An interactive shell asks for confirmation first.",
			Examples: []string{"revive 2", "revive 2 --wipe --yes"}},
		{Name: "pause", Forms: []string{"ID [--for DURATION] [--machine] [--yes]"}, Run: pause, Effects: []repl.Effect{repl.NoChange},
			Does:     "pause a node's process with SIGSTOP",
			More:     "An interactive shell asks for confirmation if a company would lose its majority.",
			Examples: []string{"pause 1", "pause 1 --for 5s"}},
		{Name: "resume", Forms: []string{"ID"}, Run: resume, Effects: []repl.Effect{repl.NoChange},
			Does:     "resume a paused node with SIGCONT",
			Examples: []string{"resume 1"}},
		{Name: "nodes", Forms: []string{""}, Run: nodes, Effects: []repl.Effect{repl.NoChange},
			Does:     "list the nodes and their states",
			More:     "Each row shows a node's process ID, addresses and memory use. The column \"leads\" lists the companies that the node leads, and \"owns\" lists those of which it stores a replica. The columns \"detector\" and \"for\" show the state that the other nodes' failure detectors report for it, and for how long. In a narrow terminal they appear below the table, and \"http\" may show only the port.",
			Examples: []string{"nodes"}},
		memoryVerb(),
		statusVerb(),
		topVerb(),
		{Name: "companies", Forms: []string{""}, Run: companies, Effects: []repl.Effect{repl.NoChange},
			Does:     "list companies with owners, leader and usage",
			More:     "A company is a shard of the heap, replicated by one Raft group. It covers the addresses from base to limit, and its owners are the nodes that store its replicas. After a restore or a recovery, terms are shown as GENERATION:TERM, such as 1:2.",
			Examples: []string{"companies", "comp"}},
		{Name: "leaders", Forms: []string{""}, Run: leaders, Effects: []repl.Effect{repl.NoChange},
			Does:     "list each company's leaders, past and present",
			More:     "Each row is one Raft term. gap_ms is how long the company had no leader before that term began.",
			Examples: []string{"leaders"}},
		leadVerb(),
		graphVerb(),
	}
}

func kill(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	if c.Args[0].Text == "all" {
		return failAllPower(s, c)
	}
	id, duration, err := nodeArguments(s, c, "kill")
	if err != nil {
		return repl.Result{}, err
	}
	if lost := killCost(s, c, id); lost != "" {
		if err := s.Confirm(c, "Without node "+id.String()+", "+lost+"."); err != nil {
			return repl.Result{}, err
		}
	} else if err := s.ConfirmAbbreviation(c); err != nil {
		return repl.Result{}, err
	}
	ctx, cancel := c.RequestContext()
	defer cancel()
	if c.Flag("--power") {
		return failPower(ctx, s, id, duration, c.Flag("--machine"))
	}
	return takeDown(ctx, s, id, "killed", duration, stopFunc(s, c, s.Options.Control.Kill, machines.KillMachine))
}

// takeDown kills or pauses a node, schedules its return if duration is positive, and reports the new leaders of its companies.
func takeDown(ctx context.Context, s *repl.Shell, id message.NodeID, action string, duration time.Duration, down func(context.Context, message.NodeID) error) (repl.Result, error) {
	f, err := heap(s).Failover(ctx, id, func(ctx context.Context) error {
		if err := down(ctx, id); err != nil || duration == 0 {
			return err
		}
		if err := s.Options.Control.Return(ctx, id, duration); err != nil {
			return fmt.Errorf("node %s %s, but scheduling its return failed: %w", id, action, err)
		}
		return nil
	})
	if err != nil {
		return repl.Result{}, err
	}
	if duration > 0 {
		action = fmt.Sprintf("%s for %v", action, duration)
	}
	r := onNode(id, action)
	r.Fields = append(r.Fields, repl.Field{"took_over", format.NonNil(f.TookOver)}, repl.Field{"without_leader", format.NonNil(f.WithoutLeader)})
	if duration > 0 {
		r.Fields = append(r.Fields, repl.Field{"left_ms", duration.Milliseconds()})
	}
	for _, x := range f.TookOver {
		r.Text += fmt.Sprintf("%s: node %s took over as leader after %.2f s\n", companyName(x.Company), x.Node, float64(x.GapMS)/1000)
	}
	if n := len(f.WithoutLeader); n > 0 {
		r.Text += noLeader(f.WithoutLeader) + "; run `status` to see which nodes to revive\n"
	}
	return r, nil
}

// companyName names a company in a message. Company 0 is the directory.
func companyName(id message.CompanyID) string {
	if id == 0 {
		return "the directory (company 0)"
	}
	return "company " + id.String()
}

// noLeader describes the companies that have no leader.
func noLeader(all []message.CompanyID) string {
	if len(all) == 1 {
		return companyName(all[0]) + " has no leader"
	}
	return "companies " + format.List(all) + " have no leader"
}

// killCost describes the majorities that would be lost without a node. It returns "" if none would, or if no user would be asked.
func killCost(s *repl.Shell, c *repl.Call, id message.NodeID) string {
	return s.CostOf(c, func(r health.Report) string {
		if i := slices.IndexFunc(r.Nodes, func(n health.Node) bool { return n.ID == id }); i >= 0 {
			return r.Nodes[i].KillCosts
		}
		return "" // the launcher reports an unknown node
	})
}

func onNode(id message.NodeID, action string) repl.Result {
	return repl.Result{Text: "node " + id.String() + " " + action + "\n", Fields: []repl.Field{{"node", id}}}
}

func revive(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	id, err := repl.ParseNode(c.Args[0].Text)
	if err != nil {
		return repl.Result{}, err
	}
	if s.Options.Control == nil {
		return repl.Result{}, repl.NoLauncher("revive")
	}
	if c.Flag("--wipe") {
		if err := s.Confirm(c, "This deletes all data on the disk of node "+id.String()+"."); err != nil {
			return repl.Result{}, err
		}
	}
	begin := s.Now()
	c.Progress.Set("waiting for node %s", id)
	stopReporting := reportWaiting(s, c, "node "+id.String()+" waits", 0, func(n health.Node) bool { return n.ID == id })
	err = s.Options.Control.Revive(c.Ctx, id, c.Flag("--wipe"), c.Progress.Step)
	stopReporting()
	if err != nil {
		return repl.Result{}, err
	}
	took := s.Now().Sub(begin).Round(time.Millisecond)
	refreshNodes(s, c)
	return onNode(id, fmt.Sprintf("restarted and caught up in %v", took)), nil
}

// waitCheckInterval is how often a waiting command checks the cluster's health.
const waitCheckInterval = 2 * time.Second

// reportWaiting tells the user when the nodes that are starting cannot form a majority, and so cannot catch up, until others are
// revived. It begins to check after delay, and ends when stop is called.
func reportWaiting(s *repl.Shell, c *repl.Call, subject string, delay time.Duration, starting func(health.Node) bool) (stop func()) {
	ctx, cancel := context.WithCancel(c.Ctx)
	var looking sync.WaitGroup
	looking.Go(func() {
		tick := time.NewTimer(delay + waitCheckInterval)
		defer tick.Stop()
		for lastText := ""; ; tick.Reset(waitCheckInterval) {
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			}
			var r health.Report
			err := repl.CatchPanic(func() (err error) { r, err = s.Heap.Status(ctx); return err })
			enough := slices.ContainsFunc(r.Revive, func(set []message.NodeID) bool {
				return !slices.ContainsFunc(r.Nodes, func(n health.Node) bool { return slices.Contains(set, n.ID) && !starting(n) })
			})
			if err == nil && len(r.Revive) > 0 && !enough && r.Verdict != lastText {
				lastText = r.Verdict
				s.Console.Say(format.Gray, fmt.Sprintf("%s: %s for other nodes: %s", c.Verb.Name, subject, lastText))
			}
		}
	})
	return func() { cancel(); looking.Wait() }
}

func pause(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	id, duration, err := nodeArguments(s, c, "pause")
	if err != nil {
		return repl.Result{}, err
	}
	if lost := killCost(s, c, id); lost != "" {
		if err := s.Confirm(c, "While node "+id.String()+" is paused, "+lost+"."); err != nil {
			return repl.Result{}, err
		}
	}
	return takeDown(c.Ctx, s, id, "paused", duration, stopFunc(s, c, s.Options.Control.Pause, machines.PauseMachine))
}

func resume(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	id, _, err := nodeArguments(s, c, "resume")
	if err != nil {
		return repl.Result{}, err
	}
	if err := s.Options.Control.Resume(c.Ctx, id); err != nil {
		return repl.Result{}, err
	}
	refreshNodes(s, c)
	return onNode(id, "resumed"), nil
}

// refreshNodes makes the client notice that a node is reachable again. It may be the shell's own node.
func refreshNodes(s *repl.Shell, c *repl.Call) {
	ctx, cancel := c.RequestContext()
	defer cancel()
	_, _ = heap(s).Nodes(ctx)
}

// nodeArguments parses the arguments of a command that acts on a node's process.
func nodeArguments(s *repl.Shell, c *repl.Call, action string) (id message.NodeID, duration time.Duration, err error) {
	duration, err = c.ForDuration()
	if err == nil {
		id, err = repl.ParseNode(c.Args[0].Text)
	}
	if err == nil && s.Options.Control == nil {
		err = repl.NoLauncher(action)
	}
	return id, duration, err
}

func nodes(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	nodes, err := heap(s).Nodes(c.Ctx)
	if err != nil {
		return repl.Result{}, err
	}
	nodes = slices.Clone(format.NonNil(nodes))
	r := repl.Result{Columns: []string{"node", "state", "detector", "for", "pid", "address", "http", "memory", "cache", "leads", "owns"},
		Right: []bool{true, false, false, true, true, false, false, true, true}, Empty: "no nodes", Narrow: narrowNodes, Show: format.Sizes(message.RoughSize, "memory", "cache")}
	for i := range nodes {
		n := &nodes[i]
		n.Leads, n.Owns = format.NonNil(n.Leads), format.NonNil(n.Owns)
		pid, memory, kept, believed := "", "", "", ""
		if n.Detector != "" {
			believed = (time.Duration(n.DetectorMS) * time.Millisecond).Round(100 * time.Millisecond).String()
		}
		if n.Pid > 0 {
			pid = strconv.Itoa(n.Pid)
		}
		if n.Memory > 0 {
			memory = format.Plain(n.Memory)
		}
		if n.Cache > 0 {
			kept = format.Plain(n.Cache)
		}
		r.Rows = append(r.Rows, []string{n.ID.String(), n.State, n.Detector, believed, pid, n.Address, n.HTTP, memory, kept, format.List(n.Leads), format.List(n.Owns)})
	}
	r.Fields = []repl.Field{{"nodes", nodes}}
	if slices.ContainsFunc(nodes, func(n client.Node) bool { return n.State != "alive" }) {
		if companies, err := s.Heap.Companies(c.Ctx); err == nil { // the note is optional
			for _, x := range companies {
				r.Note += underReplicatedNote(x)
			}
			r.Note = strings.TrimSuffix(r.Note, "; ")
		}
	}
	return r, nil
}

func companies(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	companies, err := s.Heap.Companies(c.Ctx)
	if err != nil {
		return repl.Result{}, err
	}
	companies = slices.Clone(format.NonNil(companies))
	r := repl.Result{Columns: []string{"company", "base", "limit", "owners", "alive", "leader", "term", "used", "capacity", "allocations"},
		Right: []bool{true, false, false, false, true, true, true, true, true, true}, Empty: "no companies", Narrow: narrowCompanies, Show: s.OnTerminal(format.Sizes(message.RoughSize, "used", "capacity"))}
	for i := range companies {
		x := &companies[i]
		x.Owners = format.NonNil(x.Owners)
		row := []string{x.ID.String(), x.Base.String(), x.Limit.String(), format.List(x.Owners), strconv.Itoa(x.Alive), format.Leader(x.Leader), format.Plain(x.Term), format.Plain(x.Used), format.Plain(x.Capacity), format.Plain(x.Allocations)}
		if x.ID == 0 { // it holds no memory
			row[1], row[2], row[7], row[8], row[9] = "directory", "", "", "", ""
		}
		r.Rows = append(r.Rows, row)
		for _, m := range x.Moves {
			r.Note += moveNote(x.ID, m)
		}
		r.Note += underReplicatedNote(*x)
	}
	var chosen []repl.Field
	if d := s.QuickDirectory(c); d != nil {
		if id, some := d.ActiveMaster(); some {
			r.Note += fmt.Sprintf("node %s is the master: it leads every company that it owns", id)
			chosen = []repl.Field{{"master", id}}
		}
	}
	r.Note = strings.TrimSuffix(r.Note, "; ")
	// Scripts iterate over the companies of the heap, so the directory has a separate field.
	i := slices.IndexFunc(companies, func(x client.Company) bool { return x.ID == 0 })
	if i < 0 {
		r.Fields = append([]repl.Field{{"companies", companies}}, chosen...)
		return r, nil
	}
	directory := companies[i]
	r.Fields = append([]repl.Field{{"companies", format.NonNil(slices.Delete(companies, i, i+1))}, {"directory", directory}}, chosen...)
	return r, nil
}

// underReplicatedNote says that a company has fewer live owners than it should.
func underReplicatedNote(x client.Company) string {
	if x.Missing == 0 {
		return ""
	}
	return fmt.Sprintf("%s is under-replicated (%d of %d owners alive); ", x.ID.Name(), x.Alive, x.Alive+x.Missing)
}

// moveNote describes a membership change of a company.
func moveNote(id message.CompanyID, m client.Moving) string {
	if m.Leaving {
		return fmt.Sprintf("node %s is leaving company %s; ", m.Node, id)
	}
	if m.Applied == 0 {
		return fmt.Sprintf("node %s is joining company %s and has not applied any log entries yet; ", m.Node, id)
	}
	// Only the difference is a count: after `recover` or a restore, the indexes include the company's generation.
	return fmt.Sprintf("node %s is joining company %s and is behind by %d log entries; ", m.Node, id, m.Of-min(m.Applied, m.Of))
}

func leaders(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	tenures, err := heap(s).Elections(c.Ctx)
	if err != nil {
		return repl.Result{}, err
	}
	r := repl.Result{Fields: []repl.Field{{"leaders", format.NonNil(tenures)}}, Columns: []string{"company", "term", "leader", "from", "to", "gap_ms"},
		Right: []bool{true, true, true, false, false, true}, Empty: "no elections yet"}
	for _, t := range tenures {
		to, gap := "", ""
		if t.ToMS != 0 {
			to = format.Plain(t.ToMS)
		}
		if t.GapMS > 0 {
			gap = format.Plain(t.GapMS)
		}
		r.Rows = append(r.Rows, []string{t.Company.String(), format.Plain(t.Term), t.Leader.String(), format.Plain(t.FromMS), to, gap})
	}
	r.Show = func(column, cell string) string {
		ms, err := strconv.ParseInt(cell, 10, 64)
		if err == nil && (column == "from" || column == "to") {
			return time.UnixMilli(ms).Format("2006-01-02 15:04:05.000")
		}
		return cell
	}
	return r, nil
}
