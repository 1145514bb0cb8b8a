package drills

import (
	"context"
	"fmt"
	"strings"
	"time"

	"dmalloc/internal/core/plural"
	"dmalloc/internal/lab/demo"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

func demoVerb() repl.Verb {
	return repl.Verb{
		Name:           "demo",
		Forms:          []string{"", "stop"},
		Run:            runDemo,
		Effects:        []repl.Effect{repl.NoChange},
		Long:           true,
		NoAbbreviation: true,
		Does:           "run a sample load, to see the effect of faults",
		Each: []string{
			"build a small heap and keep it busy",
			"check and free its blocks, and report",
		},
		More: "The demo allocates about 30 blocks of text, named demo-1, demo-2 and so on. In the background, it keeps " +
			"allocating, writing, reading and freeing them while you use `kill` and `revive`. It never touches your " +
			"blocks or _, and it pauses while a command is traced or a company is held. `demo stop` reports the " +
			"acknowledged writes and the longest wait, and fails if an acknowledged change was lost. Leaving the shell " +
			"also stops the demo.",
		Examples: []string{"demo", "demo stop"},
	}
}

// shellDemo is a shell's demo, from `demo` until its final report.
type shellDemo struct {
	*demo.Demo
	disconnect func() // closes the demo's client
}

// demos has the shell's demo, if there is one, under the key theDemo.
type demos map[string]*shellDemo

const theDemo = "demo"

// currentDemo returns nil if the shell has no demo.
func currentDemo(s *repl.Shell) *shellDemo { return repl.StateOf[demos](s)[theDemo] }

// discard ends the demo's requests, and makes the shell forget it.
func (d *shellDemo) discard(s *repl.Shell) {
	d.Close()
	d.disconnect()
	delete(repl.StateOf[demos](s), theDemo)
}

// blockNames returns the names of the demo's blocks, as a pattern.
func (d *shellDemo) blockNames() string { return d.Prefix + "*" }

// runDemo is `demo`.
func runDemo(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	if len(c.Args) > 0 {
		return stopDemo(s, c)
	}

	d := currentDemo(s)
	if d == nil {
		return startDemo(s, c)
	}
	if d.Stopping() {
		return repl.Result{}, message.Errorf(message.InvalidArgument,
			"cannot start a demo: the last `demo stop` did not finish; run `demo stop` again, and then `demo`")
	}

	report := d.Report()
	text := fmt.Sprintf("the demo is already running, with %s and %s so far\n",
		plural.Count(report.Blocks, "block"), plural.Count(report.Writes, "write"))
	return repl.Result{Text: text, Fields: demoFields(d, report)}, nil
}

// startDemo starts a demo, and waits until it has built its heap.
func startDemo(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	d, err := connectDemo(s, c)
	if err != nil {
		return repl.Result{}, fmt.Errorf("cannot start the demo: %w", err)
	}
	repl.StateOf[demos](s)[theDemo] = d

	c.Progress.Set("building the heap")
	built := d.AwaitBuilt(c.Ctx, s.Timeout)
	report := d.Report()
	if !built || report.Blocks == 0 {
		return repl.Result{}, undoDemo(s, c, d)
	}

	where := fmt.Sprintf("%d %s", len(report.Companies), plural.Choose(len(report.Companies), "company", "companies"))
	return repl.Result{
		Text:   fmt.Sprintf("demo started with %s in %s, named %s\n", plural.Count(report.Blocks, "block"), where, d.blockNames()),
		Note:   "try `t`, `graph`, `kill` and `revive`; `demo stop` ends it and reports",
		Fields: demoFields(d, report),
	}, nil
}

// connectDemo starts a demo on a client of its own. The demo therefore shares no transaction, trace, notice or retry with the
// user's commands.
func connectDemo(s *repl.Shell, c *repl.Call) (*shellDemo, error) {
	if s.Options.Dialer == nil {
		return nil, message.Errorf(message.Unsupported, "this shell cannot open a second connection; use `dmalloc up` or `dmalloc shell`")
	}
	if id, held := s.Held(); held {
		return nil, message.Errorf(message.Unavailable, "%s is held; run `raft release` first", id.Name())
	}

	ctx, cancel := c.RequestContext()
	defer cancel()
	client, disconnect, err := s.Options.Dialer(ctx, message.NoNode)
	if err != nil {
		return nil, err
	}

	isHeld := func() bool {
		_, held := s.Held()
		return held
	}
	d, err := demo.Start(ctx, client, isHeld)
	if err != nil {
		disconnect()
		return nil, err
	}
	return &shellDemo{Demo: d, disconnect: disconnect}, nil
}

// undoDemo stops a demo that has not built its heap, and returns the reason.
func undoDemo(s *repl.Shell, c *repl.Call, d *shellDemo) error {
	code := message.Unavailable
	reason := fmt.Sprintf("the cluster has acknowledged nothing for %s; run `status` to see why", format.Duration(s.Timeout))
	if c.Ctx.Err() != nil {
		code = message.Canceled
		reason = "it was canceled"
	} else if err := d.Report().LastError; err != nil {
		code = message.CodeOf(err)
		reason = err.Error()
	}

	d.Stop()
	if !d.AwaitFinished(context.WithoutCancel(c.Ctx), s.QuickTimeout()) {
		return message.Errorf(code, "the demo did not start: %s; it is freeing its blocks, and `demo stop` waits for that", reason)
	}
	d.discard(s)
	return message.Errorf(code, "the demo did not start: %s", reason)
}

// stopDemo is `demo stop`. If it cannot finish, the demo continues to free its blocks, and the command can be repeated.
func stopDemo(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	d := currentDemo(s)
	if d == nil {
		return repl.Result{}, message.Errorf(message.InvalidArgument, "no demo is running in this shell; start one with `demo`")
	}
	if id, held := s.Held(); held { // the frees would appear among the messages that the user is stepping through
		return repl.Result{}, message.Errorf(message.Unavailable,
			"cannot stop the demo: %s is held, and the demo is paused meanwhile; run `raft release` first", id.Name())
	}

	c.Progress.Set("reading back and freeing the blocks")
	d.Stop()
	d.AwaitFinished(c.Ctx, s.Timeout)
	report := d.Report()
	if report.Finished {
		d.discard(s)
	} else if c.Ctx.Err() != nil {
		return repl.Result{}, message.Errorf(message.Canceled, "canceled; the demo is still freeing its blocks, and `demo stop` waits for that")
	}

	r := repl.Result{Text: demoText(report), Fields: demoFields(d, report)}
	switch {
	case report.Lost.Count > 0:
		r.Failure = message.Errorf(message.Broken, "%s; unless you ran `recover`, that is a bug: run `sysdump` and report it", lossText(report))
	case !report.Finished:
		r.Failure = message.Errorf(message.Unavailable,
			"the demo has stopped its load, but could not finish: %s; it now only retries that cleanup; "+
				"run `status` to see what to repair, and then `demo stop` again",
			unfinishedText(report))
	}
	return r, nil
}

// demoText returns the report of `demo stop`.
func demoText(r demo.Report) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s acknowledged in %s (also %s, %s, %s)\n",
		plural.Count(r.Writes, "write"), format.Duration(r.Elapsed.Round(time.Second)),
		plural.Count(r.Reads, "read"), plural.Count(r.Allocations, "allocation"), plural.Count(r.Frees, "free"))
	fmt.Fprintf(&b, "longest wait: %s\n", format.Elapsed(r.LongestWait))

	live := plural.Count(r.Checked, "live block")
	switch {
	case !r.Finished:
		fmt.Fprintf(&b, "read back %s intact so far\n", plural.Count(r.Intact, "block"))
	case r.Lost.Count == 0:
		fmt.Fprintf(&b, "read back %d of %s intact, and freed them; nothing was lost\n", r.Intact, live)
	default:
		fmt.Fprintf(&b, "read back %d of %s intact, and freed them\n", r.Intact, live)
	}

	writeFindings(&b, "LOST", r.Lost)
	writeFindings(&b, "not checked", demo.Findings{
		Count:    r.Disturbed.Count,
		Examples: format.Map(r.Disturbed.Examples, func(what string) string { return what + " by another client" }),
	})
	if r.Restored {
		b.WriteString("the heap was restored; the demo continued from the restored blocks\n")
	}
	return b.String()
}

func writeFindings(b *strings.Builder, label string, f demo.Findings) {
	for _, example := range f.Examples {
		fmt.Fprintf(b, "%s: %s\n", label, example)
	}
	if more := f.Count - len(f.Examples); more > 0 {
		fmt.Fprintf(b, "%s: %d more\n", label, more)
	}
}

func lossText(r demo.Report) string {
	return "the cluster lost acknowledged changes to " + plural.Count(r.Lost.Count, "block") + " of the demo"
}

// unfinishedText says what a stopped demo still has to do.
func unfinishedText(r demo.Report) string {
	if r.Blocks == 0 {
		return "the cluster has not confirmed that all its blocks are gone"
	}

	text := fmt.Sprintf("%s in %s could not be checked and freed", plural.Count(r.Blocks, "block"), format.CompaniesText(r.Companies))
	if r.LastError != nil {
		text += fmt.Sprintf(" (%v)", r.LastError)
	}
	return text
}

func demoFields(d *shellDemo, r demo.Report) []repl.Field {
	return []repl.Field{
		{"running", !d.Stopping()},
		{"prefix", d.Prefix},
		{"blocks", r.Blocks},
		{"took_ms", r.Elapsed.Milliseconds()},
		{"allocations", r.Allocations},
		{"writes", r.Writes},
		{"reads", r.Reads},
		{"frees", r.Frees},
		{"longest_ms", r.LongestWait.Milliseconds()},
		{"checked", r.Checked},
		{"intact", r.Intact},
		{"lost", r.Lost.Count},
		{"disturbed", r.Disturbed.Count},
		{"restored", r.Restored},
		{"losses", format.NonNil(r.Lost.Examples)},
		{"disturbances", format.NonNil(r.Disturbed.Examples)},
	}
}

// pauseDemo is Feature.Pause.
func pauseDemo(ctx context.Context, s *repl.Shell) (resume func()) {
	if d := currentDemo(s); d != nil {
		return d.Pause(ctx)
	}
	return func() {}
}

// closeDemo frees the demo's blocks when the shell ends, because the cluster or its data may outlive the shell.
func closeDemo(s *repl.Shell) {
	d := currentDemo(s)
	if d == nil {
		return
	}
	d.Stop()
	d.AwaitFinished(context.Background(), s.Timeout)
	report := d.Report()
	d.discard(s)

	if report.Lost.Count > 0 {
		s.Console.Say(format.Yellow, "warning: "+lossText(report))
	}
	if !report.Finished {
		s.Console.Say(format.Yellow, fmt.Sprintf("warning: the demo could not finish: %s; if the heap is kept, free the blocks named %s with `f`",
			unfinishedText(report), d.blockNames()))
	}
}
