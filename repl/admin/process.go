package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/client/control"
	"dmalloc/internal/core/observe/health"
	tty "dmalloc/internal/core/terminal"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

// processVerbs returns the commands that stop and start the nodes' processes.
func processVerbs() []repl.Verb {
	return []repl.Verb{
		{
			Name:        "kill",
			Destructive: true,
			Forms:       []string{"ID... [--for DURATION] [--power] [--machine] [--yes]", "all --power [--for DURATION] [--yes]"},
			Run:         kill,
			Effects:     []repl.Effect{repl.NoChange},
			Long:        true,
			Does:        "kill a node's process with SIGKILL",
			Each: []string{
				"kill a node's process with SIGKILL",
				"simulate a power failure of the whole cluster",
			},
			More: "The command waits until the companies that the node led have elected new leaders, and reports how long " +
				"that took. It also says when the node's replicas will move to other nodes (--replace-after), and the " +
				"shell reports it when they do. An interactive shell asks for confirmation if a company would lose its " +
				"majority. With --for, the launcher revives the node after DURATION. --power simulates a power failure: " +
				"writes that the node has not synced to disk are dropped or torn. `kill ID...` refuses to kill the last " +
				"running node. To take all nodes down, use `kill all --power --for DURATION`, which restarts them " +
				"after DURATION (default 1s) and waits until they have caught up. To shut the cluster down, use `exit`.",
			Brief: "Waits until the node's companies have new leaders. The shell asks first if a company would lose its " +
				"majority. `revive` restarts the node.",
			Examples: []string{
				"kill 2",
				"kill leader",
				"kill 1 2 --yes",
				"kill 2 --for 5s",
				"kill 2 --power",
				"kill all --power --yes",
			},
		},
		{
			Name:    "revive",
			Forms:   []string{"ID... [--wipe] [--yes]", "all"},
			Run:     revive,
			Effects: []repl.Effect{repl.NoChange},
			Long:    true,
			Does:    "restart a dead node and wait until it catches up",
			Each:    []string{"restart a dead node and wait until it catches up", "restart all dead nodes"},
			More: "A node cannot catch up in a company that has no majority; the command names such companies. --wipe moves " +
				"the node's files aside, to node-ID.lost-N, which you can delete; the cluster never uses them again. It is " +
				"refused while the directory has no majority. An interactive shell asks for confirmation first.",
			Brief:    "A node cannot catch up in a company that has no majority; the command names such companies.",
			Examples: []string{"revive 2", "revive all", "revive 2 --wipe --yes"},
		},
		{
			Name:    "pause",
			Forms:   []string{"ID... [--for DURATION] [--machine] [--yes]", "all [--for DURATION] [--machine] [--yes]"},
			Run:     pause,
			Effects: []repl.Effect{repl.NoChange},
			Does:    "pause a node's process with SIGSTOP",
			Each:    []string{"pause a node's process with SIGSTOP", "pause all running nodes"},
			More: "An interactive shell asks for confirmation if a company would lose its majority. While all nodes are " +
				"paused, only a shell that is already open on the launcher's host can resume them.",
			Examples: []string{"pause 1", "pause 1 --for 5s"},
		},
		{
			Name:     "resume",
			Forms:    []string{"ID...", "all"},
			Run:      resume,
			Effects:  []repl.Effect{repl.NoChange},
			Does:     "resume a paused node with SIGCONT",
			Each:     []string{"resume a paused node with SIGCONT", "resume all paused nodes"},
			Examples: []string{"resume 1", "resume all"},
		},
	}
}

// nodeAction does something to one node's process.
type nodeAction = func(context.Context, message.NodeID) error

// nodeArguments returns the nodes that a command acts on. Unless state is empty, the argument `all` selects the nodes in that state.
func nodeArguments(s *repl.Shell, c *repl.Call, state string) (ids []message.NodeID, err error) {
	all := state != "" && c.Args[0].Text == "all"
	if !all {
		ids, err = repl.ParseNodes(c.Args)
	}
	if err == nil && s.Options.Control == nil {
		err = repl.NoLauncher(c.Verb.Name)
	}
	if err != nil || len(ids) == 1 {
		return ids, err
	}

	ctx, cancel := c.RequestContext()
	defer cancel()
	nodes, err := s.Options.Heap.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	for _, id := range ids { // check all nodes first, so that a typo changes nothing
		if !slices.ContainsFunc(nodes, func(n client.Node) bool { return n.ID == id }) {
			return nil, message.Errorf(message.NoSuchNode,
				"node %s does not exist; nothing was changed; run `nodes` to list the nodes", id)
		}
	}
	for _, n := range nodes {
		if all && n.State == state {
			ids = append(ids, n.ID)
		}
	}
	return ids, nil
}

// outcome is the result of an action on several nodes. Like kill(1), a command goes on to the next node if it fails for one.
type outcome struct {
	done []message.NodeID
	errs []error
}

// onEach applies an action to the nodes: to all at once, or to one after another.
func onEach(ctx context.Context, ids []message.NodeID, together bool, do nodeAction) (o outcome) {
	errs := make([]error, len(ids))
	var running sync.WaitGroup
	for i, id := range ids {
		if together {
			running.Go(func() {
				errs[i] = repl.CatchPanic(func() error { return do(ctx, id) })
			})
		} else {
			errs[i] = do(ctx, id)
		}
	}
	running.Wait()

	for i, err := range errs {
		if err == nil {
			o.done = append(o.done, ids[i])
		} else {
			o.errs = append(o.errs, err)
		}
	}
	return o
}

// err returns an error if the action failed for every node.
func (o outcome) err() error {
	if len(o.done) > 0 {
		return nil
	}
	return errors.Join(o.errs...)
}

// result reports the action. A command that names one node has the field "node", and any other has "nodes".
func (o outcome) result(c *repl.Call, action string) repl.Result {
	r := repl.Result{Text: format.NodesText(o.done) + " " + action + "\n", Fields: []repl.Field{{"nodes", format.NonNil(o.done)}}}
	if len(c.Args) == 1 && c.Args[0].Text != "all" {
		r.Fields[0] = repl.Field{"node", o.done[0]}
	}
	if len(o.errs) > 0 {
		r.Failure = message.Errorf(message.CodeOf(o.errs[0]), "%v", errors.Join(o.errs...))
	}
	return r
}

// noneToChange is the result of a command with the argument `all` if no node is in the state that it applies to.
func noneToChange(state string) repl.Result {
	return repl.Result{Text: "no node is " + state + "\n", Fields: []repl.Field{{"nodes", []message.NodeID{}}}}
}

// kill is the command `kill`.
func kill(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	if c.Args[0].Text == "all" {
		return failAllPower(s, c)
	}
	duration, err := c.ForDuration()
	if err != nil {
		return repl.Result{}, err
	}
	ids, err := nodeArguments(s, c, "") // no state, because `kill all` was handled above
	if err != nil {
		return repl.Result{}, err
	}

	if lost := killCost(s, c, ids); lost != "" {
		if err := s.Confirm(c, "Without "+format.NodesText(ids)+", "+lost+"."); err != nil {
			return repl.Result{}, err
		}
	} else if err := s.ConfirmAbbreviation(c); err != nil {
		return repl.Result{}, err
	}

	ctx, cancel := c.RequestContext()
	defer cancel()
	if c.Flag("--power") {
		return failPower(ctx, s, c, ids, duration)
	}
	killNode := stopFunc(s, c, s.Options.Control.Kill, machines.KillMachine)
	return takeDown(ctx, s, c, ids, "killed", duration, killNode)
}

// pause is the command `pause`.
func pause(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	duration, err := c.ForDuration()
	if err != nil {
		return repl.Result{}, err
	}
	ids, err := nodeArguments(s, c, "alive")
	if err != nil {
		return repl.Result{}, err
	}
	if len(ids) == 0 {
		return noneToChange("running"), nil
	}

	if lost := killCost(s, c, ids); lost != "" {
		verb := " is"
		if len(ids) > 1 {
			verb = " are"
		}
		if err := s.Confirm(c, "While "+format.NodesText(ids)+verb+" paused, "+lost+"."); err != nil {
			return repl.Result{}, err
		}
	}

	pauseNode := stopFunc(s, c, s.Options.Control.Pause, machines.PauseMachine)
	return takeDown(c.Ctx, s, c, ids, "paused", duration, pauseNode)
}

// takeDown kills or pauses nodes, schedules their return if duration is positive, and reports the new leaders of their companies.
// action is the word for the result, such as "killed", and down stops one node.
func takeDown(
	ctx context.Context, s *repl.Shell, c *repl.Call, ids []message.NodeID, action string, duration time.Duration, down nodeAction,
) (repl.Result, error) {
	d := knownDirectory(ctx, s)
	stopOne := func(ctx context.Context, id message.NodeID) error {
		if err := down(ctx, id); err != nil || duration == 0 {
			return err
		}
		if err := s.Options.Control.Return(ctx, id, duration); err != nil {
			return fmt.Errorf("node %s %s, but scheduling its return failed: %w", id, action, err)
		}
		return nil
	}
	var o outcome
	f, err := failover(ctx, s, ids, func(ctx context.Context) error {
		const together = false
		o = onEach(ctx, ids, together, stopOne)
		return o.err()
	})
	if err != nil {
		return repl.Result{}, err
	}

	if duration > 0 {
		action = action + " for " + format.Duration(duration)
	}
	r := o.result(c, action)
	r.Fields = append(r.Fields,
		repl.Field{"took_over", format.NonNil(f.TookOver)},
		repl.Field{"without_leader", format.NonNil(f.WithoutLeader)})
	if len(f.UnknownLeader) > 0 {
		r.Fields = append(r.Fields, repl.Field{"unknown_leader", f.UnknownLeader})
	}
	if duration > 0 {
		r.Fields = append(r.Fields, repl.Field{"left_ms", duration.Milliseconds()})
	}

	for _, x := range f.TookOver {
		gap := time.Duration(x.GapMS) * time.Millisecond
		r.Text += fmt.Sprintf("%s: node %s took over as leader after %s\n", companyName(x.Company), x.Node, format.Elapsed(gap))
	}
	id, held := s.Held()
	if held && slices.Equal(f.WithoutLeader, []message.CompanyID{id}) {
		r.Text += noLeader(f.WithoutLeader) + "; `raft timeout NODE` starts an election\n"
	} else if len(f.WithoutLeader) > 0 {
		r.Text += noLeader(f.WithoutLeader) + "; run `status` to see what to repair\n"
	}
	if len(f.UnknownLeader) > 0 {
		r.Text += "cannot tell who leads " + format.CompaniesText(f.UnknownLeader) +
			", because some owners cannot be reached from here; run `status` for details\n"
	}

	// Warn if the nodes will be down for so long that their replicas move.
	after := replacedAfter(ctx, s, d, o.done, f.WithoutLeader)
	canMove := after > 0 && !held
	returnsInTime := duration != 0 && duration <= after
	if canMove && !returnsInTime {
		r.Fields = append(r.Fields, repl.Field{"replace_after_ms", after.Milliseconds()})
		r.Note = fmt.Sprintf("note: the replicas of %s will move to other nodes after %s of downtime, if they fit",
			format.NodesText(o.done), format.Duration(after))
	}
	s.WatchReplacements()
	return r, nil
}

// failover calls down once to stop all the nodes, and waits until the companies that any of them led have new leaders.
// Heap.Failover watches only one node, so failover nests one call for each node, with down innermost.
func failover(
	ctx context.Context, s *repl.Shell, ids []message.NodeID, down func(context.Context) error,
) (client.Failover, error) {
	if len(ids) == 1 {
		return s.Options.Heap.Failover(ctx, ids[0], down)
	}

	var others client.Failover
	f, err := s.Options.Heap.Failover(ctx, ids[0], func(ctx context.Context) (err error) {
		others, err = failover(ctx, s, ids[1:], down)
		return err
	})

	f.TookOver = append(f.TookOver, others.TookOver...)
	slices.SortFunc(f.TookOver, func(a, b client.Successor) int { return int(a.Company) - int(b.Company) })
	leaderless := append(f.WithoutLeader, others.WithoutLeader...)
	f.WithoutLeader = slices.Compact(slices.Sorted(slices.Values(leaderless)))

	// An inner call, for another of the nodes, may already know that such a company has lost its majority.
	unknown := slices.DeleteFunc(append(f.UnknownLeader, others.UnknownLeader...), func(c message.CompanyID) bool {
		return slices.Contains(f.WithoutLeader, c)
	})
	f.UnknownLeader = slices.Compact(slices.Sorted(slices.Values(unknown)))
	return f, err
}

// knownDirectory returns the directory, which may be the client's cached copy. It waits only briefly, because a paused node
// would otherwise delay the fault that is about to be injected.
func knownDirectory(ctx context.Context, s *repl.Shell) *message.Directory {
	ctx, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	d, _ := s.Options.Heap.Directory(ctx)
	return d
}

// replacedAfter returns how long nodes may be down before their replicas move. It returns 0 if none can move: a move needs the
// majorities of the directory and the company, and a running node that is not an owner yet.
func replacedAfter(
	ctx context.Context, s *repl.Shell, d *message.Directory, ids []message.NodeID, leaderless []message.CompanyID,
) time.Duration {
	if d == nil || slices.Contains(leaderless, 0) { // company 0 is the directory
		return 0
	}
	ms, enabled := d.Settings.ReplacementDelay()
	if !enabled {
		return 0
	}

	faults, _ := s.Options.Control.Faults(ctx) // without them, the other nodes count as running
	isTarget := func(id message.NodeID) bool { return slices.Contains(ids, id) }
	isStopped := func(id message.NodeID) bool {
		// A fault that stops a node has no ID, and reads like "kill 2".
		return slices.ContainsFunc(faults, func(f client.Fault) bool {
			return f.ID == 0 && f.Fault == f.Kind+" "+id.String()
		})
	}
	for _, company := range d.Companies {
		owners := company.OwnerNodes()
		isSpare := func(n message.Node) bool {
			return !slices.Contains(owners, n.ID) && !isTarget(n.ID) && !isStopped(n.ID)
		}
		losesOwner := slices.ContainsFunc(owners, isTarget)
		if !losesOwner || slices.Contains(leaderless, company.ID) {
			continue
		}
		if slices.ContainsFunc(d.Present(), isSpare) {
			return time.Duration(ms) * time.Millisecond
		}
	}
	return 0
}

// killCost describes the majorities that would be lost without the nodes. It returns "" if none would be lost, or if the shell
// would not ask for confirmation anyway.
func killCost(s *repl.Shell, c *repl.Call, ids []message.NodeID) string {
	return s.CostOf(c, func(r health.Report) string { return health.KillCosts(r, ids) })
}

// confirmWipe asks before nodes are wiped. It repeats their refusals, because one may say that the node has the only copy of
// acknowledged writes.
func confirmWipe(s *repl.Shell, c *repl.Call, ids []message.NodeID) error {
	if !s.Asks(c) {
		return nil
	}
	ctx, cancel := c.RequestContext()
	defer cancel()
	nodes, _ := s.Options.Heap.Nodes(ctx) // after an error, the question lacks only the refusals

	var b strings.Builder
	for _, n := range nodes {
		if n.Refusal != "" && slices.Contains(ids, n.ID) {
			fmt.Fprintln(&b, refusalText(n))
		}
	}
	fmt.Fprintf(&b, "This restarts %s without any data. The old files are kept in node-ID.lost-N, but the cluster never uses them again.",
		format.NodesText(ids))
	return s.Confirm(c, b.String())
}

// revive is the command `revive`.
func revive(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	ids, err := nodeArguments(s, c, "dead")
	if err != nil {
		return repl.Result{}, err
	}
	if len(ids) == 0 {
		return noneToChange("dead"), nil
	}

	who, wipe := format.NodesText(ids), c.Flag("--wipe")
	if wipe {
		if err := confirmWipe(s, c, ids); err != nil {
			return repl.Result{}, err
		}
	}

	begin := s.Now()
	waits := " waits"
	if len(ids) > 1 {
		waits = " wait"
	}
	defer showWork(s, c, "waiting for "+who)()
	stopReporting := reportWaiting(s, c, who+waits, 0, func(n health.Node) bool { return slices.Contains(ids, n.ID) })

	// Nodes start together, because one may need another for a majority. Wiped nodes take turns, so that the launcher can check
	// before each that enough copies remain.
	together := !wipe
	o := onEach(c.Ctx, ids, together, func(ctx context.Context, id message.NodeID) error {
		if wipe {
			return wipeNode(s, c, id)
		}
		return s.Options.Control.Revive(ctx, id, wipe, c.Progress.Step) // the node stops waiting for a majority by itself
	})
	stopReporting()
	if err := o.err(); err != nil {
		return repl.Result{}, err
	}

	took := s.Now().Sub(begin)
	refreshNodes(s, c)
	text, fields := restarted(s, c, took, func(id message.NodeID) bool { return slices.Contains(o.done, id) })
	r := o.result(c, text)
	r.Fields = append(r.Fields, fields...)
	return r, nil
}

// restarted describes nodes that the launcher reports as ready, and says whether they have caught up. started selects the nodes.
func restarted(s *repl.Shell, c *repl.Call, took time.Duration, started func(message.NodeID) bool) (string, []repl.Field) {
	behind, verdict := control.ConfirmCaughtUp(c.Ctx, s.Heap.Status, started)
	if id, held := s.Held(); held && len(behind) == 0 {
		return fmt.Sprintf("restarted in %s; %s is still held", format.Elapsed(took), id.Name()), nil
	}
	if len(behind) == 0 {
		return "restarted and caught up in " + format.Elapsed(took), nil
	}
	text := fmt.Sprintf("restarted in %s, but cannot catch up yet in %s\n%s",
		format.Elapsed(took), format.CompaniesText(behind), tty.Fold(verdict, s.Console.Width()))
	return text, []repl.Field{{"not_caught_up", behind}, {"why", verdict}}
}

// resume is the command `resume`.
func resume(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	ids, err := nodeArguments(s, c, "paused")
	if err != nil {
		return repl.Result{}, err
	}
	if len(ids) == 0 {
		return noneToChange("paused"), nil
	}
	const together = false
	o := onEach(c.Ctx, ids, together, s.Options.Control.Resume)
	if err := o.err(); err != nil {
		return repl.Result{}, err
	}
	refreshNodes(s, c)
	return o.result(c, "resumed"), nil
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

// waitCheckInterval is how often a waiting command checks the cluster's health.
const waitCheckInterval = 2 * time.Second

// reportWaiting tells the user what keeps the nodes that are starting from catching up. It begins to check after delay, and ends
// when stop is called.
func reportWaiting(
	s *repl.Shell, c *repl.Call, subject string, delay time.Duration, starting func(health.Node) bool,
) (stop func()) {
	ctx, cancel := context.WithCancel(c.Ctx)
	var reporter sync.WaitGroup
	reporter.Go(func() {
		tick := time.NewTimer(delay + waitCheckInterval)
		defer tick.Stop()
		lastText := ""
		for {
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			}

			r, err := backgroundStatus(ctx, s)
			what, text := obstacle(r, starting)
			isNews := text != "" && text != lastText
			if err == nil && isNews {
				lastText = text
				s.Console.Say(format.Gray, fmt.Sprintf("%s: %s for %s: %s", c.Verb.Name, subject, what, text))
			}
			tick.Reset(waitCheckInterval)
		}
	})
	return func() {
		cancel()
		reporter.Wait()
	}
}

// obstacle returns what the starting nodes wait for, and why. If they need other nodes for a majority, why is the report's verdict.
// Otherwise it is advice about the injected faults that affect them.
func obstacle(r health.Report, starting func(health.Node) bool) (what, why string) {
	var ids []message.NodeID
	for _, n := range r.Nodes {
		if starting(n) {
			ids = append(ids, n.ID)
		}
	}

	// r.Revive lists alternative sets of nodes, each of which would restore all majorities. The starting nodes are enough if
	// they include one whole set.
	notStarting := func(id message.NodeID) bool { return !slices.Contains(ids, id) }
	enough := slices.ContainsFunc(r.Revive, func(set []message.NodeID) bool {
		return !slices.ContainsFunc(set, notStarting)
	})

	if len(r.Revive) > 0 && !enough {
		return "other nodes", r.Verdict
	}

	isKill := func(f health.Fault) bool { return f.Kind == "kill" } // no advice about these: the command is reviving the nodes
	why = health.Advice(ids, nil, slices.DeleteFunc(slices.Clone(r.Faults), isKill))
	disks := slices.DeleteFunc(r.Faults, func(f health.Fault) bool { return !strings.HasPrefix(f.Kind, "disk") })
	if health.DescribeFaults(disks, ids) != "" {
		return "disk writes", why
	}
	return "other nodes", why
}

// refreshNodes asks all nodes for their state, only so that the client notices which ones are reachable again. One of them may
// be the shell's own node.
func refreshNodes(s *repl.Shell, c *repl.Call) {
	ctx, cancel := c.RequestContext()
	defer cancel()
	_, _ = s.Options.Heap.Nodes(ctx)
}
