package repl

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// replacementPoll is how often the shell looks for replaced nodes while a node is down.
const replacementPoll = 2 * time.Second

// replacementWatch reports when the replicas of a node that is down move to other nodes. It polls only while that can happen, so a
// healthy cluster pays nothing for it.
type replacementWatch struct {
	ctx    context.Context
	cancel context.CancelFunc
	wake   chan struct{}
	start  sync.Once
	done   sync.WaitGroup
}

func newReplacementWatch() *replacementWatch {
	ctx, cancel := context.WithCancel(context.Background())
	return &replacementWatch{ctx: ctx, cancel: cancel, wake: make(chan struct{}, 1)}
}

func (w *replacementWatch) stop() {
	w.cancel()
	w.done.Wait()
}

// WatchReplacements makes the shell report replaced nodes until the cluster is whole again. Call it when a node may be down.
func (s *Shell) WatchReplacements() { s.replacements.arm(s.Options.Heap, s.Console) }

// arm wakes the goroutine of the watch, which it starts on the first call.
func (w *replacementWatch) arm(heap Heap, con *Console) {
	w.start.Do(func() {
		w.done.Go(func() { w.run(heap, con) })
	})
	select {
	case w.wake <- struct{}{}:
	default: // a wake-up is already pending
	}
}

func (w *replacementWatch) run(heap Heap, con *Console) {
	for {
		select {
		case <-w.wake:
			// The reports are optional, so a panic is ignored.
			_ = CatchPanic(func() error {
				w.follow(heap, con)
				return nil
			})
		case <-w.ctx.Done():
			return
		}
	}
}

// follow compares successive health reports, until no node is down and no fault could take one down.
func (w *replacementWatch) follow(heap Heap, con *Console) {
	var before health.Report
	for {
		now, err := heap.Status(w.ctx)
		if err != nil || now.Cluster.ReplaceAfterMS < 0 { // a negative delay means that this cluster never replaces nodes
			return
		}
		for _, text := range replacements(before, now) {
			con.Say(format.Yellow, "note: "+text)
		}
		before = now

		if !wait.Sleep(w.ctx, replacementPoll) {
			return
		}
		if healthy := len(now.Faults) == 0 && !slices.ContainsFunc(now.Nodes, isDown); healthy {
			return
		}
	}
}

// isDown reports whether a node is dead, paused, or cut off from the others. A node that is cut off still answers the shell, but the
// failure detectors of the other nodes consider it dead.
func isDown(n health.Node) bool { return !n.Answers || n.Detector == "dead" }

// replacements describes the replicas that have moved away from nodes that were down.
func replacements(before, now health.Report) (lines []string) {
	for _, n := range before.Nodes {
		// A node that is cut off can be declared dead and replaced between two polls.
		nowDead := func(x health.Node) bool { return x.ID == n.ID && x.Detector == "dead" }
		if !isDown(n) && !slices.ContainsFunc(now.Nodes, nowDead) {
			continue
		}

		for _, was := range before.Companies {
			i := slices.IndexFunc(now.Companies, func(c health.Company) bool { return c.ID == was.ID })
			movedAway := i >= 0 && slices.Contains(was.Owners, n.ID) && !slices.Contains(now.Companies[i].Owners, n.ID)
			if !movedAway {
				continue
			}

			owners := slices.Sorted(slices.Values(now.Companies[i].Owners))
			wasOwner := func(id message.NodeID) bool { return slices.Contains(was.Owners, id) }
			added := slices.DeleteFunc(slices.Clone(owners), wasOwner)
			what := fmt.Sprintf("removed node %s", n.ID)
			if len(added) > 0 {
				what = fmt.Sprintf("%s replaced node %s", format.NodesText(added), n.ID)
			}
			lines = append(lines, fmt.Sprintf("%s: %s, which is down; owners: %s", was.ID.Name(), what, format.List(owners)))
		}
	}
	return lines
}
