package repl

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
	"dmalloc/repl/internal/format"
)

func clusterVerbs() []verb {
	return []verb{
		{name: "kill", destructive: true, forms: []string{"ID [--for DURATION] [--power] [--machine] [--yes]", "all --power [--for DURATION] [--yes]"}, run: (*Shell).kill, effects: []effect{noChange}, long: true,
			does: "kill a node's process with SIGKILL",
			each: []string{
				"kill a node's process with SIGKILL",
				"simulate a power failure of the whole cluster",
			},
			more:     "The command waits until the companies that the node led have elected new leaders, and reports how long that took. An interactive shell asks for confirmation if a company would lose its majority. With --for, the launcher revives the node after DURATION. --power simulates a power failure: writes that the node has not synced to disk are dropped or torn. `kill all --power` restarts the nodes after DURATION (default 1s) and waits until they have caught up. To shut the cluster down, use `exit`.",
			examples: []string{"kill 2", "kill 2 --yes", "kill 2 --for 5s", "kill 2 --power", "kill all --power --yes"}},
		{name: "revive", forms: []string{"ID [--wipe] [--yes]"}, run: (*Shell).revive, effects: []effect{noChange}, long: true,
			does:     "restart a dead node and wait until it catches up",
			more:     "--wipe deletes the node's data before the restart. An interactive shell asks for confirmation first.",
			examples: []string{"revive 2", "revive 2 --wipe --yes"}},
		{name: "pause", forms: []string{"ID [--for DURATION] [--machine] [--yes]"}, run: (*Shell).pause, effects: []effect{noChange},
			does:     "pause a node's process with SIGSTOP",
			more:     "An interactive shell asks for confirmation if a company would lose its majority.",
			examples: []string{"pause 1", "pause 1 --for 5s"}},
		{name: "resume", forms: []string{"ID"}, run: (*Shell).resume, effects: []effect{noChange},
			does:     "resume a paused node with SIGCONT",
			examples: []string{"resume 1"}},
		{name: "nodes", forms: []string{""}, run: (*Shell).nodes, effects: []effect{noChange},
			does:     "list the nodes and their states",
			more:     "Each row shows a node's process ID, addresses and memory use. The column \"leads\" lists the companies that the node leads, and \"owns\" lists those of which it stores a replica. The columns \"detector\" and \"for\" show the state that the other nodes' failure detectors report for it, and for how long. In a narrow terminal they appear below the table, and \"http\" may show only the port.",
			examples: []string{"nodes"}},
		memoryVerb(),
		statusVerb(),
		topVerb(),
		{name: "companies", forms: []string{""}, run: (*Shell).companies, effects: []effect{noChange},
			does:     "list companies with owners, leader and usage",
			more:     "A company is a shard of the heap, replicated by one Raft group. It covers the addresses from base to limit, and its owners are the nodes that store its replicas. After a restore or a recovery, terms are shown as GENERATION:TERM, such as 1:2.",
			examples: []string{"companies", "comp"}},
		{name: "leaders", forms: []string{""}, run: (*Shell).leaders, effects: []effect{noChange},
			does:     "list each company's leaders, past and present",
			more:     "Each row is one Raft term. gap_ms is how long the company had no leader before that term began.",
			examples: []string{"leaders"}},
		leadVerb(),
		graphVerb(),
	}
}

func (s *Shell) kill(c *call) (result, error) {
	if c.args[0].text == "all" {
		return s.failAllPower(c)
	}
	id, lasts, err := s.ofNode(c, "kill")
	if err != nil {
		return result{}, err
	}
	if lost := s.loses(c, id); lost != "" {
		if err := s.confirm(c, "Without node "+id.String()+", "+lost+"."); err != nil {
			return result{}, err
		}
	} else if err := s.meant(c); err != nil {
		return result{}, err
	}
	ctx, cancel := c.once()
	defer cancel()
	if c.flag("--power") {
		return s.failPower(ctx, id, lasts, c.flag("--machine"))
	}
	return s.takeDown(ctx, id, "killed", lasts, s.downer(c, s.opt.Control.Kill, machines.KillMachine))
}

// takeDown kills or freezes a node, has it come back after a time if there is one, and says who leads its companies now.
func (s *Shell) takeDown(ctx context.Context, id message.NodeID, what string, lasts time.Duration, down func(context.Context, message.NodeID) error) (result, error) {
	f, err := s.adminHeap().Failover(ctx, id, func(ctx context.Context) error {
		if err := down(ctx, id); err != nil || lasts == 0 {
			return err
		}
		if err := s.opt.Control.Return(ctx, id, lasts); err != nil {
			return fmt.Errorf("node %s %s, but scheduling its return failed: %w", id, what, err)
		}
		return nil
	})
	if err != nil {
		return result{}, err
	}
	if lasts > 0 {
		what = fmt.Sprintf("%s for %v", what, lasts)
	}
	r := onNode(id, what)
	r.fields = append(r.fields, field{"took_over", format.NonNil(f.TookOver)}, field{"without_leader", format.NonNil(f.WithoutLeader)})
	if lasts > 0 {
		r.fields = append(r.fields, field{"left_ms", lasts.Milliseconds()})
	}
	for _, x := range f.TookOver {
		r.text += fmt.Sprintf("%s: node %s took over as leader after %.2f s\n", companyName(x.Company), x.Node, float64(x.GapMS)/1000)
	}
	if n := len(f.WithoutLeader); n > 0 {
		r.text += noLeader(f.WithoutLeader) + "; run `status` to see which nodes to revive\n"
	}
	return r, nil
}

// companyName is a company as people know it: company 0 is the directory.
func companyName(id message.CompanyID) string {
	if id == 0 {
		return "the directory (company 0)"
	}
	return "company " + id.String()
}

// noLeader says which companies have none.
func noLeader(all []message.CompanyID) string {
	if len(all) == 1 {
		return companyName(all[0]) + " has no leader"
	}
	return "companies " + format.List(all) + " have no leader"
}

// loses says what it costs to be without a node, "" if no company would lose its majority. It looks only where somebody can
// be asked.
func (s *Shell) loses(c *call, id message.NodeID) string {
	return s.costs(c, func(r health.Report) string {
		if i := slices.IndexFunc(r.Nodes, func(n health.Node) bool { return n.ID == id }); i >= 0 {
			return r.Nodes[i].KillCosts
		}
		return "" // the launcher will say that it is not there
	})
}

func onNode(id message.NodeID, what string) result {
	return result{text: "node " + id.String() + " " + what + "\n", fields: []field{{"node", id}}}
}

func (s *Shell) revive(c *call) (result, error) {
	id, err := parseID(c.args[0].text)
	if err != nil {
		return result{}, err
	}
	if s.opt.Control == nil {
		return result{}, noControl("revive")
	}
	if c.flag("--wipe") {
		if err := s.confirm(c, "This deletes all data on the disk of node "+id.String()+"."); err != nil {
			return result{}, err
		}
	}
	begin := s.now()
	c.meter.set("waiting for node %s", id)
	told := s.reportWaiting(c, "node "+id.String()+" waits", 0, func(n health.Node) bool { return n.ID == id })
	err = s.opt.Control.Revive(c.ctx, id, c.flag("--wipe"), c.meter.step)
	told()
	if err != nil {
		return result{}, err
	}
	took := s.now().Sub(begin).Round(time.Millisecond)
	s.back(c)
	return onNode(id, fmt.Sprintf("restarted and caught up in %v", took)), nil
}

// whyEvery is how often a command that waits looks at what it waits for.
const whyEvery = 2 * time.Second

// reportWaiting tells the user when the nodes that are starting cannot form a majority, and so cannot catch up, until others are
// revived. It begins to check after delay, and ends when stop is called.
func (s *Shell) reportWaiting(c *call, who string, delay time.Duration, starting func(health.Node) bool) (stop func()) {
	ctx, cancel := context.WithCancel(c.ctx)
	var looking sync.WaitGroup
	looking.Go(func() {
		tick := time.NewTimer(delay + whyEvery)
		defer tick.Stop()
		for said := ""; ; tick.Reset(whyEvery) {
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			}
			var r health.Report
			err := catchPanic(func() (err error) { r, err = s.heap.Status(ctx); return err })
			enough := slices.ContainsFunc(r.Revive, func(set []message.NodeID) bool {
				return !slices.ContainsFunc(r.Nodes, func(n health.Node) bool { return slices.Contains(set, n.ID) && !starting(n) })
			})
			if err == nil && len(r.Revive) > 0 && !enough && r.Verdict != said {
				said = r.Verdict
				s.con.say(format.Gray, fmt.Sprintf("%s: %s for other nodes: %s", c.verb.name, who, said))
			}
		}
	})
	return func() { cancel(); looking.Wait() }
}

func (s *Shell) pause(c *call) (result, error) {
	id, lasts, err := s.ofNode(c, "pause")
	if err != nil {
		return result{}, err
	}
	if lost := s.loses(c, id); lost != "" {
		if err := s.confirm(c, "While node "+id.String()+" is paused, "+lost+"."); err != nil {
			return result{}, err
		}
	}
	return s.takeDown(c.ctx, id, "paused", lasts, s.downer(c, s.opt.Control.Pause, machines.PauseMachine))
}

func (s *Shell) resume(c *call) (result, error) {
	id, _, err := s.ofNode(c, "resume")
	if err != nil {
		return result{}, err
	}
	if err := s.opt.Control.Resume(c.ctx, id); err != nil {
		return result{}, err
	}
	s.back(c)
	return onNode(id, "resumed"), nil
}

// back has the heap see that a node answers again: it may be the one that the shell is on.
func (s *Shell) back(c *call) {
	ctx, cancel := c.once()
	defer cancel()
	_, _ = s.adminHeap().Nodes(ctx)
}

// ofNode reads the words of a command that acts on a node's process.
func (s *Shell) ofNode(c *call, what string) (id message.NodeID, lasts time.Duration, err error) {
	lasts, err = c.lasting()
	if err == nil {
		id, err = parseID(c.args[0].text)
	}
	if err == nil && s.opt.Control == nil {
		err = noControl(what)
	}
	return id, lasts, err
}

func (s *Shell) nodes(c *call) (result, error) {
	nodes, err := s.adminHeap().Nodes(c.ctx)
	if err != nil {
		return result{}, err
	}
	nodes = slices.Clone(format.NonNil(nodes))
	r := result{columns: []string{"node", "state", "detector", "for", "pid", "address", "http", "memory", "cache", "leads", "owns"},
		right: []bool{true, false, false, true, true, false, false, true, true}, empty: "no nodes", narrow: narrowNodes, show: format.Sizes(message.RoughSize, "memory", "cache")}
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
		r.rows = append(r.rows, []string{n.ID.String(), n.State, n.Detector, believed, pid, n.Address, n.HTTP, memory, kept, format.List(n.Leads), format.List(n.Owns)})
	}
	r.fields = []field{{"nodes", nodes}}
	if slices.ContainsFunc(nodes, func(n client.Node) bool { return n.State != "alive" }) {
		if companies, err := s.heap.Companies(c.ctx); err == nil { // without it the nodes are shown all the same
			for _, x := range companies {
				r.note += lacking(x)
			}
			r.note = strings.TrimSuffix(r.note, "; ")
		}
	}
	return r, nil
}

func (s *Shell) companies(c *call) (result, error) {
	companies, err := s.heap.Companies(c.ctx)
	if err != nil {
		return result{}, err
	}
	companies = slices.Clone(format.NonNil(companies))
	r := result{columns: []string{"company", "base", "limit", "owners", "alive", "leader", "term", "used", "capacity", "allocations"},
		right: []bool{true, false, false, false, true, true, true, true, true, true}, empty: "no companies", narrow: narrowCompanies, show: s.toPerson(format.Sizes(message.RoughSize, "used", "capacity"))}
	for i := range companies {
		x := &companies[i]
		x.Owners = format.NonNil(x.Owners)
		row := []string{x.ID.String(), x.Base.String(), x.Limit.String(), format.List(x.Owners), strconv.Itoa(x.Alive), format.Leader(x.Leader), format.Plain(x.Term), format.Plain(x.Used), format.Plain(x.Capacity), format.Plain(x.Allocations)}
		if x.ID == 0 { // it holds no memory
			row[1], row[2], row[7], row[8], row[9] = "directory", "", "", "", ""
		}
		r.rows = append(r.rows, row)
		for _, m := range x.Moves {
			r.note += moving(x.ID, m)
		}
		r.note += lacking(*x)
	}
	var chosen []field
	if d := s.directoryNow(c); d != nil {
		if id, some := d.MasterNow(); some {
			r.note += fmt.Sprintf("node %s is the master: it leads every company that it owns", id)
			chosen = []field{{"master", id}}
		}
	}
	r.note = strings.TrimSuffix(r.note, "; ")
	// Scripts iterate over the companies of the heap; the directory stands beside them.
	i := slices.IndexFunc(companies, func(x client.Company) bool { return x.ID == 0 })
	if i < 0 {
		r.fields = append([]field{{"companies", companies}}, chosen...)
		return r, nil
	}
	directory := companies[i]
	r.fields = append([]field{{"companies", format.NonNil(slices.Delete(companies, i, i+1))}, {"directory", directory}}, chosen...)
	return r, nil
}

// lacking says that a company has fewer live owners than it should.
func lacking(x client.Company) string {
	if x.Missing == 0 {
		return ""
	}
	return fmt.Sprintf("%s is under-replicated (%d of %d owners alive); ", x.ID.Name(), x.Alive, x.Alive+x.Missing)
}

// moving says what a change of a company's owners is about.
func moving(id message.CompanyID, m client.Moving) string {
	if m.Leaving {
		return fmt.Sprintf("node %s is leaving company %s; ", m.Node, id)
	}
	if m.Applied == 0 {
		return fmt.Sprintf("node %s is joining company %s and has not applied any log entries yet; ", m.Node, id)
	}
	// Only the difference is a count: after `recover` or a restore, the indexes include the company's generation.
	return fmt.Sprintf("node %s is joining company %s and is behind by %d log entries; ", m.Node, id, m.Of-min(m.Applied, m.Of))
}

func (s *Shell) leaders(c *call) (result, error) {
	tenures, err := s.adminHeap().Elections(c.ctx)
	if err != nil {
		return result{}, err
	}
	r := result{fields: []field{{"leaders", format.NonNil(tenures)}}, columns: []string{"company", "term", "leader", "from", "to", "gap_ms"},
		right: []bool{true, true, true, false, false, true}, empty: "no elections yet"}
	for _, t := range tenures {
		to, gap := "", ""
		if t.ToMS != 0 {
			to = format.Plain(t.ToMS)
		}
		if t.GapMS > 0 {
			gap = format.Plain(t.GapMS)
		}
		r.rows = append(r.rows, []string{t.Company.String(), format.Plain(t.Term), t.Leader.String(), format.Plain(t.FromMS), to, gap})
	}
	r.show = func(column, cell string) string {
		ms, err := strconv.ParseInt(cell, 10, 64)
		if err == nil && (column == "from" || column == "to") {
			return time.UnixMilli(ms).Format("2006-01-02 15:04:05.000")
		}
		return cell
	}
	return r, nil
}
