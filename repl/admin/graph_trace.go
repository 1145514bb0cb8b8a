package admin

import (
	"context"
	"time"

	"dmalloc/dotgen"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
	"dmalloc/repl"
)

// traceCheckInterval is how often a graph that follows the shell's traces looks for a new one.
const traceCheckInterval = 200 * time.Millisecond

// graphSource returns the functions that draw and follow a kind of graph. Traces come from the shell, and all other graphs from
// the cluster. inWindow says that someone watches the graph, so that a trace must fit a window.
func graphSource(s *repl.Shell, view string, inWindow bool) (repl.Grapher, repl.GraphWatcher) {
	if view != "trace" {
		return s.Options.Grapher, s.Options.Watcher
	}

	drawTrace := dotgen.DrawTrace
	if inWindow {
		drawTrace = dotgen.DrawTraceExcerpt
	}
	last := s.LastTrace()
	draw := func(context.Context, string) (string, error) {
		t := last.Load()
		if t == nil {
			return "", message.Errorf(message.InvalidArgument,
				"there is no trace to draw yet; trace a command first, as in `trace m 100`")
		}
		return drawTrace(t), nil
	}
	watch := func(ctx context.Context, _ string, show func(string) error) error {
		current := last.Load()
		for {
			if err := show(drawTrace(current)); err != nil {
				return err
			}

			// Poll until the shell has a newer trace.
			shown := current
			for current == shown {
				if !wait.Sleep(ctx, traceCheckInterval) {
					return ctx.Err()
				}
				current = last.Load()
			}
		}
	}
	return draw, watch
}
