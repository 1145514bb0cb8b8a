package matrix

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl"
	_ "dmalloc/repl/features" // the commands
)

const (
	// detection is how long a view may lag behind the truth.
	detection = 3 * time.Second
	// untrue is the kind of the finding that a view contradicts the truth.
	untrue = "view"
)

// look is one check of a view, such as the output of `status`, against the truth: the recorded timeline of faults and replica
// states. It runs concurrently with the run's script, so faults may begin and end meanwhile. It therefore judges the view only
// by what was true the whole time.
type look struct {
	*truth
	heap    *client.Heap
	from    message.NodeID    // the node that runs the command, and so sees only its side of a partition; NoNode for a client
	company message.CompanyID // a random company, for the views that show only one
	label   string            // says when and how it was taken, for findings

	// observe sets the remaining fields. A period is a range of moments on the timeline.
	name   string // of the view
	said   string // its output
	during period // the moments while the command ran
	recent period // those, and the ones in the detection time before the command began, which the view may still reflect
}

// views returns the checks of all views.
func views() []func(*look) {
	return []func(*look){
		(*look).status,
		(*look).raft,
		(*look).leaders,
		(*look).graphs,
		(*look).allocations,
		(*look).catalogs,
	}
}

// lookAt begins to check views through a random node: as a new client that connects to it, or as the node itself. The checks run
// in the background, and wait waits for them.
func (r *run) lookAt(views ...func(*look)) (wait func()) {
	var looks sync.WaitGroup
	if len(r.Nodes) == 0 {
		return looks.Wait
	}

	id, d := r.running()[0], r.truth.sample().last().directory
	address := r.Address(id)
	options := r.Options()
	for _, view := range views {
		company := shuffled(r.dice, d.Companies)[0].ID
		l := &look{truth: r.truth, heap: r.Nodes[id].Heap(), from: id, company: company}
		if r.dice.IntN(3) > 0 { // two of three looks use a new client
			l.from = message.NoNode
		}

		l.label = fmt.Sprintf("at %.3f through node %s (as a client: %t)", r.load.Now().Seconds(), id, l.from != id)
		looks.Go(func() {
			if l.from != id {
				ctx, cancel := context.WithTimeout(l.ctx, time.Second)
				defer cancel()
				conn, err := client.DialWith(ctx, address, options)
				if err != nil { // the node has a fault
					return
				}
				defer conn.Close()
				l.heap = conn.Heap
			}
			view(l)
		})
	}
	r.truth.tasks.Go(looks.Wait) // so that the test waits for the looks even if the caller does not
	return looks.Wait
}

// collectLooks reports what the looks have found so far.
func (r *run) collectLooks() {
	r.truth.mu.Lock()
	defer r.truth.mu.Unlock()
	for _, text := range r.truth.untrue {
		r.fail(untrue, "%s", text)
	}
	r.truth.untrue = nil
}

// checkHealthy checks that a cluster that has no faults and calls itself healthy serves every kind of request of the workloads.
func (r *run) checkHealthy() {
	ctx, cancel := context.WithTimeout(r.ctx, patience/2)
	defer cancel()
	if err := r.load.Probe(ctx); err != nil {
		r.fail(untrue, "the cluster is called healthy, but a request fails: %v", err)
	}
}

// checkPast checks all views of a healthy cluster at rest, including its whole history of leaders.
func (r *run) checkPast() {
	resume := r.load.Pause()
	defer resume()
	time.Sleep(detection)
	wait := r.lookAt(views()...)
	wait()
	r.collectLooks()
	r.await("compare the figures of the views", r.compareFigures)
}

// observe gets the text of a view, and sets the look's name, said, during and recent. It reports whether the text can be judged.
func (l *look) observe(name string, limit time.Duration, view func(context.Context) string) bool {
	began := time.Now()
	ctx, cancel := context.WithCancel(l.ctx) // a timer cancels it, because the command might adapt to a deadline
	defer cancel()
	defer time.AfterFunc(limit, cancel).Stop()

	l.name = name
	l.said = view(ctx)
	all := l.sample()
	took := time.Since(began)
	// around selects the moments from its second argument before began until its third argument after began.
	l.during = all.around(began, sampleInterval, took)
	l.recent = all.around(began, detection, took)

	// The view cannot be judged if the node that ran the command was down, or if the timeline may have missed a joining node.
	certain := l.recent.always(func(m *moment) bool {
		viewerRuns := l.from == message.NoNode || m.nodes[l.from] != nil
		return viewerRuns && !m.joining
	})
	if !certain || l.ctx.Err() != nil {
		return false
	}
	return l.require(took < limit, "it did not return within %v", limit)
}

// ask observes a command of the shell, and decodes its JSON.
func (l *look) ask(command string, limit time.Duration, result any) bool {
	observed := l.observe(command, limit, func(ctx context.Context) string {
		var out bytes.Buffer
		repl.Run(ctx, repl.Options{Heap: l.heap, Commands: []string{command}, Output: "json", Out: &out, Err: io.Discard})
		return out.String()
	})
	if !observed {
		return false
	}
	err := json.Unmarshal([]byte(l.said), result)
	return l.require(err == nil, "its JSON is invalid")
}

// require records a finding unless ok is true. It returns ok.
func (l *look) require(ok bool, format string, args ...any) bool {
	if !ok {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.untrue = append(l.untrue, fmt.Sprintf("`%s` %s: %s: %.3000s", l.name, l.label, fmt.Sprintf(format, args...), l.said))
	}
	return ok
}

// claim checks one statement about the cluster. said is whether the view makes the statement. isTrue and isFalse say whether the
// timeline proves or disproves it; if neither does, the view may say either.
func (l *look) claim(said, isTrue, isFalse bool, statement string, args ...any) {
	l.require(said || !isTrue, "it does not say that "+statement, args...)
	l.require(!said || !isFalse, "it is not true that "+statement, args...)
}

// reachable reports whether a node has certainly answered the look. A node may be neither reachable nor unreachable.
func (l *look) reachable(id message.NodeID) bool {
	return l.recent.always(func(m *moment) bool { return m.reaches(l.from, id) })
}

// unreachable reports whether a node certainly could not answer the look.
func (l *look) unreachable(id message.NodeID) bool {
	return l.during.never(func(m *moment) bool { return m.mayReach(l.from, id) })
}

// available reports whether a company has had one leader, and the look could reach it and a majority.
func (l *look) available(c message.CompanyID) bool {
	r, ok := l.recent.leader(c)
	if !ok || !l.reachable(*r.Leader) {
		return false
	}
	return l.recent.always(func(m *moment) bool {
		if m.awaitsDirectory(c) || m.leader(c).Announcing { // Announcing: it waits until all nodes know of a restore or recovery
			return false
		}
		// Count the owners that have a vote, run the replica that the directory lists, and can be reached.
		reached := countOf(m.owners(c), func(o message.Owner) bool {
			return !o.Joining && m.replica(c, o.Node).Replica == o.Replica && m.reaches(l.from, o.Node)
		})
		return 2*reached > len(m.owners(c))
	})
}

// awaitsDirectory reports whether a company's leader may not serve, because the directory has not recorded its start. Boot counts
// the starts of a node.
func (m *moment) awaitsDirectory(c message.CompanyID) bool {
	id := m.leader(c).Leader
	return c != 0 && id != nil && m.nodes[*id].Boot > m.directory.Node(*id).Boot
}

// unavailable reports whether a company has certainly lacked a majority.
func (l *look) unavailable(c message.CompanyID) bool {
	return l.recent.always(func(m *moment) bool { return m.spare(c) < 0 }) // spare: the failures that it still tolerates
}

// leads checks the leader that a view names, which is said, or nil for none. An available company must have its true leader
// there, and an unavailable one must have none.
func (l *look) leads(c message.CompanyID, said *message.NodeID) {
	r, _ := l.recent.leader(c)
	l.require(!l.available(c) || isNode(said, *r.Leader), "company %s is led by node %s", c, r.Leader)
	l.require(!l.unavailable(c) || said == nil, "company %s has no majority, and so no leader", c)
}
