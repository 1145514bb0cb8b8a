package admin

import (
	"context"
	"fmt"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/client/control"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/core/plural"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

// memberVerbs returns the commands that change the cluster's membership or format.
func memberVerbs() []repl.Verb {
	return []repl.Verb{
		{
			Name:        "node",
			Destructive: true,
			Forms:       []string{"add [HOST] [--zone ZONE]", "remove ID [--yes]"},
			Run:         member,
			Effects:     []repl.Effect{repl.NoChange},
			Long:        true,
			Does:        "add or remove a node",
			Each: []string{
				"start a new node and wait until it has joined",
				"move a node's data to other nodes, then stop it",
			},
			More: "A new node runs on HOST, or in the next free slot of the hostfile. Companies then move to it " +
				"automatically, two at a time; `companies` shows the progress. In place of ID, `node remove` also takes " +
				"the node's address, as HOST:PORT, HOST or the first label of HOST. An interactive shell shows the number and " +
				"the address, and asks for confirmation. A node can be removed while it is down, and " +
				"its number is never reused. A launcher deletes the node's files. Ctrl-C stops waiting but does not cancel " +
				"the removal; run `node remove ID` again to keep waiting. `node add` needs a launcher; without one, start " +
				"`dmalloc node` on the new host.",
			Examples: []string{"node add", "node remove 3"},
		},
		replicasVerb(),
		recoverVerb(),
		upgradeVerb(),
	}
}

// member runs a subcommand of `node`.
func member(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	var run func(*repl.Shell, *repl.Call) (repl.Result, error)
	switch c.Args[0].Text {
	case "add":
		run = addNode
	case "remove":
		run = removeNode
	default:
		return repl.Result{}, c.Usage("unknown subcommand %s: expected add or remove", message.Quote(c.Args[0].Text))
	}
	if s.Options.Control == nil {
		return repl.Result{}, message.Errorf(message.Unsupported,
			"cannot %s a node: this shell has no launcher; "+
				"use the shell of `dmalloc up`, or run `dmalloc node --join HOST:PORT` on the new node's machine",
			c.Args[0].Text)
	}

	r, err := run(s, c)
	r.Fields = append([]repl.Field{{"action", c.Args[0].Text}}, r.Fields...)
	return r, err
}

// addNode is `node add`.
func addNode(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	host := ""
	if len(c.Args) > 1 {
		host = c.Args[1].Text
	}
	if zone, ok := c.Option("--zone"); ok {
		host += " zone=" + zone.Text // the syntax of a hostfile, which AddNode accepts
	}

	begin := s.Now()
	c.Progress.Set("starting a node")
	var n client.Node
	err := whileAvailable(s, c, message.NoNode, func(ctx context.Context) (err error) {
		n, err = s.Options.Control.AddNode(ctx, host, c.Progress.Step)
		return err
	})
	if err != nil {
		return repl.Result{}, err
	}
	took := format.Elapsed(s.Now().Sub(begin))

	awaitHeldJoin(s, c, n.ID)
	return repl.Result{
		Text: fmt.Sprintf("node %s joined at %s in %v%s\n",
			n.ID, format.Escape(n.Address, false), took, afterJoin(s.QuickDirectory(c), n.ID)),
		Fields: []repl.Field{{"node", n.ID}, {"address", n.Address}, {"http", n.HTTP}, {"host", n.Host}, {"pid", n.Pid}},
	}, nil
}

// directoryPoll is how often a command rereads the directory while it waits for a membership change.
const directoryPoll = 20 * time.Millisecond

// awaitHeldJoin does nothing unless a company is held (`raft hold`), so that the user steps through its Raft messages by hand.
// Such a company should change only through those steps. If it is to have a replica on every node, awaitHeldJoin therefore waits
// until the join has gone as far as it can without them.
func awaitHeldJoin(s *repl.Shell, c *repl.Call, id message.NodeID) {
	company, held := s.Held()
	ctx, cancel := c.RequestContext()
	defer cancel()
	for held && wait.Sleep(ctx, directoryPoll) {
		d, err := s.Heap.Directory(ctx)
		if err != nil {
			return
		}
		if d.Node(id) == nil {
			continue // this copy of the directory does not have the node yet
		}
		staysSpare := ring.CompanyFactor(d) < len(d.Present()) // there are more nodes than a company has owners
		if staysSpare {
			return
		}

		v, err := s.Options.Heap.RaftLogs(ctx, company, raftlog.View{})
		if err != nil || joinAwaitsSteps(v, id) {
			return
		}
	}
}

// joinAwaitsSteps reports whether a new node runs its replica of a held company, and the leader has done what it can to add it.
func joinAwaitsSteps(v raftlog.View, id message.NodeID) bool {
	isRunning := func(r raftlog.Replica) bool { return r.Node == id && r.Answered() }
	if !slices.ContainsFunc(v.Replicas, isRunning) {
		return false
	}

	leader := v.Leader()
	if leader == nil {
		return true
	}
	_, added := leader.Follower(id) // a leader that is the only voter commits its proposal without any step
	needsSteps := leader.Last > leader.Commit
	return added || needsSteps
}

// removeNode is `node remove`.
func removeNode(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	id, err := chooseRemoved(s, c)
	if err != nil {
		return repl.Result{}, err
	}

	begin := s.Now()
	defer showWork(s, c, "removing node "+id.String())() // shows the nodes' progress from now until the command returns
	lastStep := ""
	reportNewStep := func(text string) {
		if text != lastStep {
			c.Progress.Step(text)
		}
		lastStep = text
	}
	var r client.Removal
	err = whileAvailable(s, c, id, func(ctx context.Context) (err error) {
		r, err = s.Options.Control.RemoveNode(ctx, id, reportNewStep)
		return err
	})
	if err != nil && c.Ctx.Err() != nil { // only the wait was canceled, not the removal
		s.Console.Say(format.Gray, "note: "+err.Error())
	}
	if err != nil {
		return repl.Result{}, err
	}

	took := format.Elapsed(s.Now().Sub(begin))
	companiesOwned := r.Of
	consequence := afterRemoval(directoryWithout(s, c, id), id, companiesOwned)
	return repl.Result{
		Text:   fmt.Sprintf("node %s left the cluster in %v%s\n", id, took, consequence),
		Fields: []repl.Field{{"node", id}, {"moved", companiesOwned}},
		Note:   r.Note,
	}, nil
}

// chooseRemoved returns the node that `node remove` names, after the user has confirmed it.
func chooseRemoved(s *repl.Shell, c *repl.Call) (message.NodeID, error) {
	word := c.Args[1].Text
	if id, err := repl.ParseNode(word); err == nil && !s.Asks(c) { // this needs no address
		return id, nil
	}

	ctx, cancel := c.RequestContext()
	defer cancel()
	d, err := s.Heap.Directory(ctx)
	if err != nil {
		return 0, err
	}
	id, err := nodeNamed(d, word)
	if err != nil {
		return 0, err
	}

	n := d.Node(id)
	if n == nil || n.Gone || n.Leaving { // the removal will be refused, or has already begun
		return id, nil
	}
	who := "node " + id.String()
	if n.Address != "" {
		who += " at " + format.Escape(n.Address, false)
	}
	return id, s.Confirm(c, "This will permanently remove "+who+", and move its replicas to other nodes.")
}

// directoryWithout returns the directory after a node's removal. In a cluster for learning Raft, `node remove` reports the new
// size of its only company, so this function waits briefly until the shell's node knows that the removal has finished.
func directoryWithout(s *repl.Shell, c *repl.Call, id message.NodeID) *message.Directory {
	ctx, cancel := context.WithTimeout(c.Ctx, s.QuickTimeout())
	defer cancel()
	for {
		d := s.QuickDirectory(c)
		if !isLearningCluster(d) || removalFinished(d, id) {
			return d
		}
		if !wait.Sleep(ctx, directoryPoll) {
			return d
		}
	}
}

// isLearningCluster reports whether d describes a cluster for learning Raft that has only the directory and company 1. d may be nil.
func isLearningCluster(d *message.Directory) bool {
	return d != nil && d.Settings.Learn && len(d.Companies) == 2
}

// removalFinished reports whether a node of a learning cluster has no replicas left, and company 1 has settled on its new owners.
func removalFinished(d *message.Directory, id message.NodeID) bool {
	return !ring.HasReplica(d, id) && !d.Companies[1].Changing()
}

// afterJoin returns the end of the message of `node add`: what the node will own. A cluster for learning Raft gets the details
// of its only company. d may be nil or out of date.
func afterJoin(d *message.Directory, id message.NodeID) string {
	if d != nil && !d.Settings.Learn {
		return "; companies are moving to it"
	}
	if d == nil || d.Node(id) == nil || len(d.Companies) != 2 { // 2 means only the directory and company 1
		return "; run `companies` to see what it owns"
	}

	owners := ring.Wanted(d, 1)
	if ring.CompanyFactor(d) >= len(d.Present()) { // every node is to be an owner, including the new one
		return fmt.Sprintf("\ncompany 1 is growing to %s; run `raft` to watch", groupSize(owners))
	}
	limit := "as --replicas specifies"
	if owners == message.MaxReplicas {
		limit = "the most that a company can have"
	}
	return fmt.Sprintf("\ncompany 1 stays at %s, %s\nnode %s is a spare: it can replace an owner that you remove",
		plural.Count(owners, "owner"), limit, id)
}

// afterRemoval returns the end of the message of `node remove`. d may be nil or out of date.
func afterRemoval(d *message.Directory, id message.NodeID, owned int) string {
	if !isLearningCluster(d) || !removalFinished(d, id) {
		return "; it owned " + companyCount(owned)
	}
	return "\ncompany 1 has " + groupSize(len(d.Companies[1].Owners))
}

// groupSize describes a Raft group with the given number of voters.
func groupSize(owners int) string {
	return fmt.Sprintf("%s, with a majority of %d", plural.Count(owners, "owner"), owners/2+1)
}

// whileAvailable runs change, which waits for a change of the membership of node id. It stops waiting if the cluster's status
// shows that the change cannot advance. id is NoNode for a node that is being added.
func whileAvailable(s *repl.Shell, c *repl.Call, id message.NodeID, change func(context.Context) error) error {
	status := func(ctx context.Context) (health.Report, error) { return backgroundStatus(ctx, s) }
	return control.WhileAvailable(c.Ctx, status, id, change)
}

// wipeNode revives a node with an empty disk. It keeps waiting until the launcher has either refused the wipe or begun it, so that
// a disk is never wiped after the command has reported a failure.
func wipeNode(s *repl.Shell, c *repl.Call, id message.NodeID) error {
	// WhileAvailable may give up because of what the status shows, so the status is hidden from it until the node has restarted.
	hasRestarted := func(n health.Node) bool {
		return n.ID == id && (n.State == "starting" || n.Answers)
	}
	status := func(ctx context.Context) (health.Report, error) {
		r, err := backgroundStatus(ctx, s)
		if !slices.ContainsFunc(r.Nodes, hasRestarted) {
			return health.Report{}, err // an empty report gives no reason to stop waiting
		}
		return r, err
	}

	var reviveErr error
	err := control.WhileAvailable(c.Ctx, status, id, func(ctx context.Context) error {
		const wipe = true
		reviveErr = s.Options.Control.Revive(ctx, id, wipe, c.Progress.Step)
		return reviveErr
	})
	if err != reviveErr { // WhileAvailable has stopped waiting, and returned its own error
		return fmt.Errorf("node %s was wiped, but has not caught up: %w", id, err)
	}
	return err
}

// backgroundStatus returns the cluster's status. It is for goroutines other than the command's, where a panic would end the
// whole shell, so it turns a panic into an error.
func backgroundStatus(ctx context.Context, s *repl.Shell) (r health.Report, err error) {
	err = repl.CatchPanic(func() (err error) {
		r, err = s.Heap.Status(ctx)
		return err
	})
	return r, err
}

// companyCount formats a number of companies.
func companyCount(n int) string {
	if n == 0 {
		return "no companies"
	}
	return plural.Count(n, "company")
}
