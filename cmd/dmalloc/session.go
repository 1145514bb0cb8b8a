package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/term"

	"dmalloc/client"
	"dmalloc/cmd/internal/flags"
	"dmalloc/internal/sys/platform"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/admin"
	_ "dmalloc/repl/features" // registers the shell's commands
)

// sessionFlags are the flags of a session, which is one run of the shell, whether interactive or scripted. `up` and `shell`
// register all of them. `drill`, `status` and `top` set only the fields that they need.
type sessionFlags struct {
	commands []string
	script   string
	output   string
	timeout  time.Duration
	stop     bool // --stop-on-error
	yes      bool
	color    string
	graphs   graphFiles

	timeoutFlag  *pflag.Flag    // shows whether --timeout was given; nil unless the method add has registered it
	opts         client.Options // for additional clients
	tokenFile    string         // of the cluster, if this process started it with one
	drillCommand []string       // the user's program, which a drill runs
}

const defaultTimeout = 5 * time.Second

func (f *sessionFlags) add(cmd *cobra.Command) {
	fl := cmd.Flags()
	fl.StringArrayVarP(&f.commands, "command", "c", nil, "run these commands, separated by ';', and exit")
	flags.PathVar(fl, &f.script, "file", "f", "run the commands in this file, one per line, and exit")
	fl.StringVarP(&f.output, "output", "o", "table", "output format: table, json or csv")
	fl.DurationVar(&f.timeout, "timeout", defaultTimeout, "time limit for each command, after which it fails with unavailable or timeout; the default is longer with --learn, and on slow networks or disks")
	f.timeoutFlag = fl.Lookup("timeout")
	fl.BoolVarP(&f.stop, "stop-on-error", "e", false, "stop at the first command that fails")
	fl.BoolVarP(&f.yes, "yes", "y", false, "do not ask for confirmation")
	fl.StringVar(&f.color, "color", "auto", "colored output: auto, on or off")
	fl.Var(&f.graphs, "graph", "keep a DOT file up to date, for viewing with xdot: FILE (allocations), cluster=FILE or elections=FILE; repeatable")
}

// check validates the flags before anything is started.
func (f *sessionFlags) check() error {
	if f.script != "" && f.script != "-" {
		if _, err := os.Stat(f.script); err != nil {
			return usage("cannot read the script: %v", err)
		}
	}
	switch f.output {
	case "table", "json", "csv":
	default:
		return usage("invalid -o %s: expected table, json or csv", f.output)
	}
	if f.timeout < time.Millisecond {
		return usage("--timeout %v is too short; use at least 1ms, for example 5s", f.timeout)
	}
	return nil
}

// interactive reports whether the shell runs on a terminal, with no commands or script given.
func (f *sessionFlags) interactive() bool {
	if len(f.commands) > 0 || f.script != "" {
		return false
	}
	return term.IsTerminal(int(os.Stdin.Fd())) && term.IsTerminal(int(os.Stdout.Fd()))
}

// eofPending reports whether an end-of-file is pending on a terminal. The kernel discards a Ctrl-D typed during startup when the shell switches
// to raw mode, and the shell would then wait forever.
func eofPending(terminal *os.File) bool {
	if ready, _ := platform.Readable(0, int(terminal.Fd())); ready < 0 { // without waiting; -1 means that there is nothing to read
		return false
	}
	waiting, err := platform.Unread(terminal.Fd())
	return err == nil && waiting == 0 // readable with no data means end-of-file
}

// run runs the shell, and keeps the --graph files up to date meanwhile. control is nil if the cluster has no launcher.
func (f *sessionFlags) run(ctx context.Context, heap *client.Heap, control client.Launcher) error {
	if f.interactive() && eofPending(os.Stdin) {
		return nil
	}

	// Without --timeout, the time limit follows the speed of the cluster.
	var adapted func() time.Duration
	if f.timeoutFlag != nil && !f.timeoutFlag.Changed {
		adapted = func() time.Duration { return commandTimeout(heap) }
		f.timeout = adapted()
	}

	reportError := func(err error) { launcherNotices.print(err.Error()) }
	for _, g := range f.graphs {
		draw := heap.Graph
		if f.output != "json" { // warn the user if the installed Graphviz cannot render the graph
			draw = admin.WithLayoutCheck(draw, launcherNotices.print)
		}
		// The time limit applies only to the first drawing. KeepCurrent then redraws the file in the background.
		first, cancel := context.WithTimeout(ctx, f.timeout)
		stop, err := admin.KeepCurrent(first, draw, heap.WatchGraph, g.file, g.view, reportError)
		cancel()
		if err != nil {
			return exit{exitFailed, fmt.Errorf("--graph: %w", err)}
		}
		defer stop()
	}

	status := repl.Run(ctx, repl.Options{
		Heap:         heap,
		Control:      control,
		Grapher:      heap.Graph,
		Watcher:      heap.WatchGraph,
		Dialer:       dialer(heap, f.opts),
		Interactive:  f.interactive(),
		Commands:     f.commands,
		Script:       f.script,
		Drill:        f.drillSetup(heap),
		Begin:        func(ctx context.Context) (repl.Transaction, error) { return heap.Begin(ctx) },
		Output:       f.output,
		Timeout:      f.timeout,
		AdaptTimeout: adapted,
		StopOnError:  f.stop,
		Yes:          f.yes,
		Color:        f.color,
		Version:      version(),
		Notices:      launcherNotices.redirect,
	})
	if status != exitOK {
		return exit{status: status}
	}
	return nil
}

// graphFile is one --graph value: a kind of graph, and the file to keep up to date.
type graphFile struct{ view, file string }

// graphFiles is the repeatable --graph flag.
type graphFiles []graphFile

func (d *graphFiles) String() string {
	words := []string{}
	for _, g := range *d {
		words = append(words, g.view+"="+g.file)
	}
	return strings.Join(words, " ")
}

func (d *graphFiles) Type() string { return "string" }

// graphKinds are the kinds of graph that --graph accepts.
var graphKinds = []string{"allocations", "cluster", "elections"}

// Set accepts FILE or WHAT=FILE. A file name that looks like the latter must be written as ./cluster=FILE.
func (d *graphFiles) Set(text string) error {
	g := graphFile{graphKinds[0], text}
	if view, file, ok := strings.Cut(text, "="); ok {
		if slices.Contains(graphKinds, view) {
			g = graphFile{view, file}
		} else if near := repl.Nearest(strings.ToLower(view), graphKinds); near != "" && !strings.ContainsAny(view, "./") {
			return fmt.Errorf("unknown graph %s; did you mean %s=%s? For a file with that name, write ./%s", message.Quote(view), near, file, text)
		}
	}
	if slices.Contains(graphKinds, text) {
		return fmt.Errorf("missing file name, as in --graph %s=%[1]s.dot", text)
	}
	if g.file == "" {
		return errors.New("missing file name, as in --graph cluster=cluster.dot")
	}
	if err := (*flags.Path)(&g.file).Set(g.file); err != nil { // expands a leading ~
		return err
	}
	if g.file == text { // a word after WHAT= is certainly a file name
		if err := admin.CheckGraphName(text); err != nil {
			return err
		}
	}
	if slices.ContainsFunc(*d, func(other graphFile) bool { return other.file == g.file && other != g }) {
		return fmt.Errorf("%s already shows another graph; give each graph its own file", g.file)
	}
	*d = append(*d, g)
	return nil
}
