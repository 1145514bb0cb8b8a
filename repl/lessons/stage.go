package lessons

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/lesson"
	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/core/plural"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	company = message.CompanyID(1) // the one that the lessons are about
	nodes   = lesson.Nodes

	startAdvice = "leave with `exit`, and start a new cluster with `./run.sh 5 --learn` or `dmalloc up -n 5 --learn`"

	repairLimit   = time.Minute // for one stage of a repair, which may include several elections
	repairPause   = 100 * time.Millisecond
	answerLimit   = 5 * time.Second // for a running node that is too busy to report its log
	stageAttempts = 2               // a replay can fail by chance, for example if a busy machine causes an election
)

// checkSuitable returns an error unless the lessons may and can use this cluster (LESSONS1).
func (p *player) checkSuitable() error {
	if p.s.Tx != nil {
		return message.Errorf(message.InvalidArgument, "a lesson cannot run inside a transaction; run `commit` or `abort` first")
	}
	d := p.directory()
	if d == nil {
		return message.Errorf(message.Unavailable, "cannot tell whether this cluster is meant for lessons: no node answers; run `status`")
	}

	var why string
	removed := func(n message.Node) bool { return n.ID < nodes && (n.Gone || n.Leaving) }
	switch {
	case !d.Settings.Learn:
		why = "they kill nodes and end your faults, and it was not started with --learn"
	case d.Settings.Nodes != nodes:
		why = fmt.Sprintf("they need %d nodes, and it was started with %s", nodes, plural.Count(d.Settings.Nodes, "node"))
	case !ring.OnEveryNode(d.Settings) || len(d.Companies) != 2: // the directory is a company too
		why = "they need one company, with a replica on every node"
	case slices.ContainsFunc(d.Nodes, removed):
		why = "they need the nodes 0 to 4, and one of those was removed"
	case p.s.Options.Control == nil:
		why = "they kill and revive nodes, and this shell is not connected to a launcher"
	default:
		return nil
	}
	return message.Errorf(message.Unsupported, "the lessons cannot use this cluster: %s; nothing was changed; %s", why, startAdvice)
}

// directory returns the directory, or the client's copy of it while the nodes are down.
func (p *player) directory() *message.Directory {
	ctx, cancel := context.WithTimeout(p.c.Ctx, p.s.QuickTimeout())
	defer cancel()
	d, _ := p.s.Heap.Directory(ctx)
	return d
}

// stage brings the cluster from any state to the one that the next step expects.
func (p *player) stage() (err error) {
	p.scene = ""
	for range stageAttempts {
		if err = p.repair(); err != nil {
			break
		}
		if err = p.replay(); err == nil {
			p.scene = p.currentScene()
			return nil
		}
	}
	if p.c.Ctx.Err() != nil {
		return p.c.Ctx.Err()
	}
	return message.Errorf(message.Unavailable, "cannot stage step %d of lesson %d: %v; `lesson next` tries again; if that fails too, %s",
		p.current, p.lesson.Number, err, startAdvice)
}

// repair returns the cluster to five healthy nodes.
func (p *player) repair() error {
	p.c.Progress.Set("ending faults and reviving nodes")
	p.stopLoad("monkey")
	for _, line := range []string{"heal", "resume all", "revive all"} {
		if err := p.insist(line); err != nil {
			return err
		}
	}

	p.c.Progress.Set("waiting for a leader")
	if err := p.insist("lead all -"); err != nil {
		return err
	}
	p.stopLoad("demo") // it needs the leader to free its blocks

	for _, n := range p.directory().Present() {
		if n.ID < nodes {
			continue
		}
		p.c.Progress.Set("removing node %s", n.ID)
		if err := p.insist("node remove " + n.ID.String() + " --yes"); err != nil {
			return err
		}
	}
	return p.awaitAgreement()
}

// stopLoad stops the monkey or the demo, and passes its report on, because that may tell of lost data.
func (p *player) stopLoad(command string) {
	output, _ := p.s.RunNested(p.c.Ctx, command+" stop", 0)
	wasRunning := !strings.HasPrefix(output, "error: ") // otherwise a report precedes any error
	if wasRunning && p.c.Ctx.Err() == nil {
		p.note(fmt.Sprintf("note: the lesson has run `%s stop`:\n%s", command, strings.TrimSpace(output)))
	}
}

// insist runs a line until it succeeds. After a fault has ended, commands may time out until there is a leader.
func (p *player) insist(line string) error {
	ctx, cancel := context.WithTimeout(p.c.Ctx, repairLimit)
	defer cancel()
	for {
		output, ok := p.s.RunNested(ctx, line, 0)
		if ok {
			return nil
		}
		if !wait.Sleep(ctx, repairPause) {
			return fmt.Errorf("`%s` keeps failing (%s)", line, strings.Join(strings.Fields(output), " "))
		}
	}
}

// awaitAgreement waits until the company has five replicas, all of which have committed the leader's whole log.
func (p *player) awaitAgreement() error {
	ctx, cancel := context.WithTimeout(p.c.Ctx, repairLimit)
	defer cancel()
	for {
		changing := p.directory().Company(company).Changing()
		v, err := p.view()
		if err == nil && !changing && agrees(v) {
			return nil
		}
		if !wait.Sleep(ctx, repairPause) {
			return fmt.Errorf("the replicas of company %s do not agree on a log after %v", company, repairLimit)
		}
	}
}

func agrees(v raftlog.View) bool {
	leader := v.Leader()
	if leader == nil || len(v.Replicas) != nodes {
		return false
	}
	lags := func(r raftlog.Replica) bool { return r.State != "" || r.Commit != leader.Last }
	return !slices.ContainsFunc(v.Replicas, lags)
}

// replay runs the common setup and the completed steps on a healthy cluster, without showing them.
func (p *player) replay() error {
	if p.lesson.HasTasks() && p.shown > 0 { // its state is in the student's programs, which still run
		return nil
	}

	p.c.Progress.Set("preparing lesson %d", p.lesson.Number)
	p.freeBlock()
	if err := p.runQuietly(p.course.Setup); err != nil {
		return err
	}
	if err := p.adoptBlock(); err != nil {
		return err
	}
	if err := p.awaitAgreement(); err != nil {
		return err
	}

	for i, step := range p.lesson.Steps[:p.shown] {
		p.c.Progress.Set("replaying step %d of %d", i+1, p.shown)
		if err := p.runQuietly(step.Commands()); err != nil {
			return err
		}
	}
	return nil
}

func (p *player) runQuietly(commands []lesson.Command) error {
	var files scratchFiles
	defer files.remove()
	for _, command := range commands {
		if _, err := p.runCommand(command, &files, 0); err != nil {
			return err
		}
	}
	return nil
}

func (p *player) view() (raftlog.View, error) {
	ctx, cancel := p.c.RequestContext()
	defer cancel()
	return p.s.Options.Heap.RaftLogs(ctx, company, raftlog.View{})
}

// completeView is view, but asks again while a running node has not answered. A busy node would otherwise look like a change of
// the scene.
func (p *player) completeView() (raftlog.View, error) {
	ctx, cancel := context.WithTimeout(p.c.Ctx, answerLimit)
	defer cancel()

	silent := func(r raftlog.Replica) bool { return r.State == raftlog.Unreachable }
	for {
		v, err := p.view()
		complete := err == nil && !slices.ContainsFunc(v.Replicas, silent)
		if complete || !wait.Sleep(ctx, repairPause) {
			return v, err
		}
	}
}

// currentScene describes all that a step depends on, as a text to compare (LESSONS2). It omits what changes by itself while the
// student reads, such as the progress of the followers of a company that is not held. It returns "" if the state is unknown.
func (p *player) currentScene() string {
	ctx, cancel := p.c.RequestContext()
	defer cancel()
	faults, err := p.s.Options.Control.Faults(ctx)
	if err != nil {
		return ""
	}
	d := p.directory()
	v, err := p.completeView()
	if err != nil {
		return ""
	}

	var b strings.Builder
	master, _ := d.ActiveMaster()
	fmt.Fprintln(&b, "nodes", len(d.Nodes), len(d.Present()), master)
	for _, f := range faults {
		fmt.Fprintln(&b, "fault", f.ID, f.Fault)
	}
	for i, r := range v.Replicas {
		if r.Held && r.Answered() {
			fmt.Fprintln(&b, "replica", r.Node, r.Role, r.Term, r.Commit, r.Last)
		} else if v.Leader() == &v.Replicas[i] {
			fmt.Fprintln(&b, "leader", r.Node, r.Term, r.Last)
		}
	}
	for _, m := range v.Pending {
		fmt.Fprintln(&b, "message", m.ID)
	}
	return b.String()
}
