package admin

import (
	"context"
	"slices"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/internal/sys/wait"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

// workInterval is how often a waiting command asks the nodes for their progress.
const workInterval = time.Second

// showWork shows the nodes' long-running work, such as copying a snapshot, as the command's progress until stop is called. idle is
// the text to show while there is no such work.
func showWork(s *repl.Shell, c *repl.Call, idle string) (stop func()) {
	c.Progress.Set("%s", idle)
	ctx, cancel := context.WithCancel(c.Ctx)
	var reporter sync.WaitGroup
	reporter.Go(func() {
		showingWork := false
		for wait.Sleep(ctx, workInterval) {
			var nodes []client.Node
			_ = repl.CatchPanic(func() (err error) { // after an error, there is nothing to show
				nodes, err = s.Options.Heap.Nodes(ctx)
				return err
			})

			busy := slices.IndexFunc(nodes, func(n client.Node) bool { return n.Work != "" })
			if busy >= 0 {
				c.Progress.Set("node %s is %s", nodes[busy].ID, format.Escape(nodes[busy].Work, false))
			} else if showingWork {
				c.Progress.Set("%s", idle)
			}
			showingWork = busy >= 0
		}
	})
	return func() {
		cancel()
		reporter.Wait()
	}
}
