package admin

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"dmalloc/internal/sys/graphviz"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/userfile"
)

// maxFollowed limits the files that `graph --follow` updates in one shell.
const maxFollowed = 16

func graphVerb() repl.Verb {
	return repl.Verb{
		Name:    "graph",
		Forms:   []string{"[" + graphKinds + "]", "FILE [" + graphKinds + "] [--follow]"},
		Run:     graph,
		Effects: []repl.Effect{repl.NoChange},
		Does:    "draw the heap, the cluster, its elections or a trace",
		Each:    []string{"open xdot on a graph that follows the cluster", "write the graph to a DOT file"},
		More: "The xdot window closes when the shell exits. The graph of a trace is a sequence diagram of the last " +
			"command that was traced. The window shows the main steps of a long trace, and a file that is written once " +
			"has the others too. FILE needs an extension or a directory, as in heap.dot or ./heap, and - is standard output. " +
			"An existing file is replaced only if it is empty or dmalloc drew it. With --follow, the " +
			"shell rewrites the file in the background after every change, until the shell exits or you run `graph` on " +
			"the same FILE without --follow. The allocations graph shows the blocks of each company in address order, " +
			"the free ranges (holes) between them, and the space of tables and documents: as a bar that is to scale, " +
			"and as labeled boxes below it. With up to 30 allocations, " +
			"it also shows their first bytes. Each block has an ID such as block_0x500000001000.",
		Examples: []string{
			"graph",
			"graph cluster",
			"graph heap.dot",
			"graph cluster.dot cluster --follow",
			"graph elections.dot elections",
		},
	}
}

// graph is the command `graph`. It opens a graph in xdot, writes it to a file once, or keeps a file up to date.
func graph(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	name, view := graphArguments(c.Args)
	if err := repl.OneOf("the graph", view, strings.Split(graphKinds, "|")); err != nil {
		return repl.Result{}, err
	}

	inWindow := name == "" || (c.Flag("--follow") && s.Options.Interactive)
	draw, watch := graphSource(s, view, inWindow)
	if draw == nil {
		return repl.Result{}, message.Errorf(message.Unsupported,
			"this shell cannot write graphs; use the shell that `dmalloc up` opens")
	}
	if s.Output != "json" {
		draw = WithLayoutCheck(draw, func(warning string) { s.Console.Say(format.Yellow, warning) })
	}
	if name == "" {
		return openXdot(s, c, draw, watch, view)
	}

	if !c.Args[0].Quoted {
		if err := CheckGraphName(name); err != nil {
			return repl.Result{}, err
		}
	}

	// A new graph ends the updates of an earlier `graph --follow` on the same file.
	if stop := repl.StateOf[followed](s)[name]; stop != nil {
		stop()
		delete(repl.StateOf[followed](s), name)
	}

	fields := []repl.Field{{"file", name}, {"what", view}}
	if !c.Flag("--follow") {
		dot, err := draw(c.Ctx, view)
		if err != nil {
			return repl.Result{}, err
		}
		if err := writeGraph(s.SaveFile, name, view, dot, time.Time{}); err != nil {
			return repl.Result{}, err
		}
		return repl.Result{
			Text:   fmt.Sprintf("wrote the %s graph to %s\n", view, repl.OutputName(name)),
			Note:   renderHint(name),
			Fields: append(fields, repl.Field{"size", len(dot)}),
		}, nil
	}

	if len(repl.StateOf[followed](s)) == maxFollowed {
		return repl.Result{}, message.Errorf(message.Busy,
			"this shell is already updating %d files, which is the limit; to stop updating one, run `graph` on it without --follow",
			maxFollowed)
	}
	stop, err := KeepCurrent(c.Ctx, draw, watch, name, view, func(err error) { s.Console.Say("", err.Error()) })
	if err != nil {
		return repl.Result{}, err
	}
	repl.StateOf[followed](s)[name] = stop
	return repl.Result{
		Text:   fmt.Sprintf("wrote the %s graph to %s; it will be updated until this shell exits\n", view, format.Escape(name, false)),
		Note:   renderHint(name),
		Fields: append(fields, repl.Field{"follow", true}),
	}, nil
}

// graphArguments returns the file, or "" for xdot, and the kind of graph.
func graphArguments(args []repl.Word) (file, view string) {
	isKind := func(w repl.Word) bool { return slices.Contains(strings.Split(graphKinds, "|"), w.Text) }
	switch {
	case len(args) == 0:
		return "", "allocations"
	case len(args) == 1 && isKind(args[0]):
		return "", args[0].Text
	case len(args) == 1:
		return args[0].Text, "allocations"
	}
	return args[0].Text, args[1].Text
}

// renderHint returns a note for a file name that suggests an image, and "" for any other name.
func renderHint(name string) string {
	switch format := strings.ToLower(strings.TrimPrefix(filepath.Ext(name), ".")); format {
	case "png", "svg", "jpg", "jpeg", "gif", "webp", "bmp", "pdf":
		return fmt.Sprintf("note: the file contains DOT text, not an image; to render it, run Graphviz: dot -T%s -O %s",
			format, repl.QuoteWord(name))
	}
	return ""
}

// WithLayoutCheck wraps draw, so that it calls warn if the installed Graphviz cannot render the first graph that is drawn. That
// is not an error, because the file is valid and may be meant for another machine.
func WithLayoutCheck(draw repl.Grapher, warn func(string)) repl.Grapher {
	var first sync.Once
	return func(ctx context.Context, view string) (string, error) {
		dot, err := draw(ctx, view)
		if err != nil {
			return "", err
		}
		first.Do(func() {
			problem := graphviz.Try(ctx, graphviz.LayoutOf(dot))
			if problem != nil && ctx.Err() == nil {
				warn(fmt.Sprintf("warning: xdot and dot cannot show the %s graph on this machine: %s", view, problem))
			}
		})
		return dot, nil
	}
}

// KeepCurrent writes a graph to a file, and replaces the file atomically after every change until stop is called. stop waits for
// the updates to end, and then writes the final state. If an update fails, KeepCurrent calls lost and makes no more updates. ctx
// applies only to the first graph. liveFile explains how xdot learns of the changes.
func KeepCurrent(
	ctx context.Context, draw repl.Grapher, watch repl.GraphWatcher, file, view string, lost func(error),
) (stop func(), err error) {
	if draw == nil || watch == nil {
		return nil, message.Errorf(message.Unsupported,
			"this shell cannot keep a graph up to date; use the shell that `dmalloc up` opens")
	}
	if userfile.IsStream(file) {
		return nil, message.Errorf(message.InvalidArgument,
			"cannot keep %s up to date, because a stream cannot be rewritten; name a regular file", message.Quote(file))
	}
	first, err := draw(ctx, view)
	if err != nil {
		return nil, err
	}
	live := &liveFile{name: file, view: view}
	if err := live.write(first); err != nil {
		return nil, err
	}

	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan struct{})
	go func() { // the only writer until done is closed
		defer close(done)
		err := repl.CatchPanic(func() error { return watch(ctx, view, live.write) })
		if err != nil && ctx.Err() == nil {
			cancel()
			lost(fmt.Errorf("stopped updating %s: %w", file, err))
		}
	}()

	return func() {
		defer live.flush()
		failed := ctx.Err() != nil // the goroutine cancels ctx when an update fails
		cancel()
		<-done
		if failed {
			return
		}

		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
		defer cancel()
		if dot, err := draw(ctx, view); err == nil { // if the cluster does not reply, the file stays as it is
			if err := live.write(dot); err != nil {
				lost(err)
			}
		}
	}, nil
}

// followed has the functions that stop the updates of `graph --follow`, by file name.
type followed map[string]func()

// unfollow stops all updates of a shell that ends.
func unfollow(s *repl.Shell) {
	for _, stop := range repl.StateOf[followed](s) {
		stop()
	}
}

// graphKinds are the graphs that `graph` draws.
const graphKinds = "allocations|cluster|elections|trace"
