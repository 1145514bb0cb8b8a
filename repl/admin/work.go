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

// showWork shows the long work of the nodes, such as copying a snapshot, as the command's progress until stop is called. idle is
// the text for when that work has ended.
func showWork(s *repl.Shell, c *repl.Call, idle string) (stop func()) {
	c.Progress.Set("%s", idle)
	ctx, cancel := context.WithCancel(c.Ctx)
	var looking sync.WaitGroup
	looking.Go(func() {
		for shown := false; wait.Sleep(ctx, workInterval); {
			var nodes []client.Node
			_ = repl.CatchPanic(func() (err error) { nodes, err = heap(s).Nodes(ctx); return err }) // without them, there is nothing to show
			i := slices.IndexFunc(nodes, func(n client.Node) bool { return n.Work != "" })
			if i >= 0 {
				c.Progress.Set("node %s is %s", nodes[i].ID, format.Escape(nodes[i].Work, false))
			} else if shown {
				c.Progress.Set("%s", idle)
			}
			shown = i >= 0
		}
	})
	return func() { cancel(); looking.Wait() }
}
