package repl

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"dmalloc/message"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/userfile"
)

// maxFollowed is how many files a shell keeps current at once.
const maxFollowed = 16

func graphVerb() verb {
	return verb{name: "graph", forms: []string{"FILE [" + graphKinds + "] [--follow]"}, run: (*Shell).graph, effects: []effect{noChange},
		does:     "write the heap, cluster or elections as a DOT graph",
		more:     "Render the file with Graphviz, or open it in xdot, which reloads it automatically. With --follow, the shell rewrites the file in the background after every change, until the shell exits or you run `graph` on the same FILE without --follow. Up to 30 allocations are drawn as boxes, each with an ID such as block_0x500000001000. A larger heap is drawn as one row per company, with adjacent small blocks merged.",
		examples: []string{"graph heap.dot", "graph cluster.dot cluster --follow", "graph elections.dot elections"}}
}

func (s *Shell) graph(c *call) (result, error) {
	name, what := c.args[0].text, "allocations"
	if len(c.args) > 1 {
		what = c.args[1].text
	}
	if err := oneOf("the graph", what, strings.Split(graphKinds, "|")); err != nil {
		return result{}, err
	}
	if s.opt.Grapher == nil {
		return result{}, message.Errorf(message.Unsupported, "this shell cannot write graphs; use the shell that `dmalloc up` opens")
	}
	if stop := stateOf[followed](s)[name]; stop != nil {
		stop()
		delete(stateOf[followed](s), name)
	}
	fields := []field{{"file", name}, {"what", what}}
	if !c.flag("--follow") {
		dot, err := s.opt.Grapher(c.ctx, what)
		if err != nil {
			return result{}, err
		}
		if err := userfile.Write(name, []byte(dot)); err != nil {
			return result{}, err
		}
		return result{text: fmt.Sprintf("wrote the %s graph to %s\n", what, format.Escape(name, false)), note: renderHint(name), fields: append(fields, field{"size", len(dot)})}, nil
	}
	if len(stateOf[followed](s)) == maxFollowed {
		return result{}, message.Errorf(message.Busy, "this shell is already updating %d files, which is the limit; to stop updating one, run `graph` on it without --follow", maxFollowed)
	}
	stop, err := KeepCurrent(c.ctx, s.opt.Grapher, s.opt.Watcher, name, what, func(err error) { s.con.say("", err.Error()) })
	if err != nil {
		return result{}, err
	}
	stateOf[followed](s)[name] = stop
	return result{text: fmt.Sprintf("wrote the %s graph to %s; it will be updated until this shell exits\n", what, format.Escape(name, false)), note: renderHint(name), fields: append(fields, field{"follow", true})}, nil
}

// renderHint returns a note for a file name that suggests an image, and "" for any other name.
func renderHint(name string) string {
	switch format := strings.ToLower(strings.TrimPrefix(filepath.Ext(name), ".")); format {
	case "png", "svg", "jpg", "jpeg", "gif", "webp", "bmp", "pdf":
		return fmt.Sprintf("note: the file contains DOT text, not an image; to render it, run Graphviz: dot -T%s -O %s", format, quoted(name))
	}
	return ""
}

// KeepCurrent draws a picture into a file, and again whenever it changes, until stop is called. Readers see the old picture or the
// new one, never a part. stop waits, and writes what the last commands did. If the file cannot be written later, lost is told why, and
// that is the end of it. Only the first drawing is bound by ctx.
func KeepCurrent(ctx context.Context, draw Grapher, watch GraphWatcher, file, what string, lost func(error)) (stop func(), err error) {
	if draw == nil || watch == nil {
		return nil, message.Errorf(message.Unsupported, "this shell cannot keep a graph up to date; use the shell that `dmalloc up` opens")
	}
	last, err := draw(ctx, what)
	if err != nil {
		return nil, err
	}
	write := func(dot string) error {
		if dot == last {
			return nil
		}
		last = dot
		return userfile.Write(file, []byte(dot))
	}
	if err := userfile.Write(file, []byte(last)); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan struct{})
	go func() { // the only one that writes, until done
		defer close(done)
		if err := catchPanic(func() error { return watch(ctx, what, write) }); err != nil && ctx.Err() == nil {
			cancel()
			lost(fmt.Errorf("stopped updating %s: %w", file, err))
		}
	}()
	return func() {
		failed := ctx.Err() != nil
		cancel()
		<-done
		if failed {
			return
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
		defer cancel()
		if dot, err := draw(ctx, what); err == nil { // a heap that does not answer leaves the picture as it was
			if err := write(dot); err != nil {
				lost(err)
			}
		}
	}, nil
}

// followed has the functions that stop the updates of `graph --follow`, by file name.
type followed map[string]func()

// unfollow stops all updates of a shell that ends.
func (s *Shell) unfollow() {
	for _, stop := range stateOf[followed](s) {
		stop()
	}
}

// graphKinds are the graphs that a Grapher draws.
const graphKinds = "allocations|cluster|elections"
