package drills

import (
	"context"
	"fmt"
	"strings"
	"time"

	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

// monkeyLauncher is a launcher that has a monkey.
type monkeyLauncher interface {
	Monkey(ctx context.Context, q message.MonkeyRequest) (message.Monkey, error)
}

func monkeyVerb() repl.Verb {
	return repl.Verb{Name: "monkey", Forms: []string{"", "start [HOW...]", "stop"}, Run: monkey, Effects: []repl.Effect{repl.NoChange}, Long: true, NoAbbreviation: true,
		Does: "inject random faults while the cluster is in use",
		Each: []string{
			"show the faults injected so far, as a script",
			"start injecting and healing random faults",
			"stop, heal the cluster and compare the owners",
		},
		More:     "The monkey (a chaos monkey) runs in the launcher, so it continues after this shell exits. It injects one fault at a time. Before each fault it checks which nodes are already down, so that no company loses its majority. Unlike a drill, it does not need exclusive use of the heap, and it does not check the results of client operations.",
		Examples: []string{"monkey start --every 30s --faults kill,pause --at leaders --seed 7", "monkey", "monkey stop"}}
}

// monkeyOption is an option of `monkey start`.
type monkeyOption struct {
	name, value, does string
	set               func(q *message.MonkeyRequest, value string) error
}

func allMonkeyOptions() []monkeyOption {
	span := func(name string, maximum time.Duration, to func(q *message.MonkeyRequest) *int64) func(*message.MonkeyRequest, string) error {
		return func(q *message.MonkeyRequest, v string) error {
			d, err := message.ParseDuration(v)
			if err != nil || d < time.Second || d > maximum {
				return message.Errorf(message.InvalidArgument, "invalid %s value %s: expected 1s to %s, such as 30s", name, message.Quote(v), format.Duration(maximum))
			}
			*to(q) = d.Milliseconds()
			return nil
		}
	}
	return []monkeyOption{
		{"--every", "TIME", "mean interval between the starts of two faults (default 30s)", span("--every", message.MonkeySlowestMS*time.Millisecond, func(q *message.MonkeyRequest) *int64 { return &q.EveryMS })},
		{"--faults", "LIST", "comma-separated fault kinds: kill, pause, partition, oneway, slow, drop, disk-slow (default: all except disk-slow)", func(q *message.MonkeyRequest, v string) error {
			if q.Faults = v; strings.TrimSpace(v) == "" {
				return message.Errorf(message.InvalidArgument, "--faults requires a list of fault kinds, such as kill,pause; omit it to use the defaults")
			}
			return nil
		}},
		{"--at", "leaders|backups", "target only the nodes that lead a company, or only the other nodes", func(q *message.MonkeyRequest, v string) error {
			if v != message.MonkeyLeaders && v != message.MonkeyBackups {
				return message.Errorf(message.InvalidArgument, "--at must be leaders or backups, not %s", message.Quote(v))
			}
			q.At = v
			return nil
		}},
		{"--seed", "N", "random seed for the fault schedule (default: chosen at random)", func(q *message.MonkeyRequest, v string) (err error) {
			if q.Seed, err = message.ParseNumber(v); err != nil {
				return message.Errorf(message.InvalidArgument, "invalid seed %s: expected a positive integer", message.Quote(v))
			}
			return nil
		}},
		{"--for", "TIME", "stop after this duration (default: run until `monkey stop`)", span("--for", maxDrill, func(q *message.MonkeyRequest) *int64 { return &q.ForMS })},
	}
}

// monkeyOptions returns the help text of HOW.
func monkeyOptions() string {
	text := "any of the following"
	for _, o := range allMonkeyOptions() {
		text += "\n  " + o.name + " " + o.value + ": " + o.does
	}
	return text
}

// parseMonkey converts the arguments of `monkey` into a request.
func parseMonkey(c *repl.Call) (q message.MonkeyRequest, err error) {
	if len(c.Args) == 0 {
		return q, nil
	}
	q.Do = message.MonkeyCommand(c.Args[0].Text)
	for _, o := range allMonkeyOptions() {
		if w, ok := c.Option(o.name); ok {
			if err := o.set(&q, w.Text); err != nil {
				return q, err
			}
		}
	}
	return q, nil
}

func monkey(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	q, err := parseMonkey(c)
	if err != nil {
		return repl.Result{}, err
	}
	keeper, ok := s.Options.Control.(monkeyLauncher)
	if !ok {
		return repl.Result{}, message.Errorf(message.Unsupported, "cannot run the monkey: this cluster has no launcher to kill and revive nodes; start the cluster with `dmalloc up`")
	}
	is, err := keeper.Monkey(c.Ctx, q)
	if err != nil {
		return repl.Result{}, err
	}
	r := repl.Result{Columns: []string{"running", "seed", "faults", "passed", "elections", "longest_ms", "verified", "wrong"},
		Rows: [][]string{{fmt.Sprint(is.Running), format.Plain(is.Seed), format.Plain(is.Faults), format.Plain(is.Passed), format.Plain(is.Elections), format.Plain(is.LongestMS), format.Plain(is.Verified), is.Wrong}},
		Fields: []repl.Field{{"running", is.Running}, {"seed", is.Seed}, {"every_ms", is.EveryMS}, {"began_ms", is.BeganMS}, {"took_ms", is.TookMS}, {"faults", is.Faults}, {"kinds", is.Kinds}, {"passed", is.Passed},
			{"elections", is.Elections}, {"longest_ms", is.LongestMS}, {"verified", is.Verified}, {"wrong", is.Wrong}, {"now", is.Now}, {"text", is.Text}, {"script", format.NonNil(is.Script)}}}
	switch {
	case q.Do == message.MonkeyStart:
		r.Text = fmt.Sprintf("monkey started with seed %d: one fault about every %s; run `monkey stop` to stop it\n", is.Seed, time.Duration(is.EveryMS)*time.Millisecond)
		return r, nil
	case q.Do == "" && len(is.Script) > 0:
		r.Text = fmt.Sprintf("# seed %d: %s\n%s\n", is.Seed, format.Escape(is.Text, false), format.Escape(strings.Join(is.Script, "\n"), true))
	default:
		r.Text = format.Escape(is.Text, false) + "\n"
	}
	if is.Wrong != "" {
		r.Failure = message.Errorf(message.Broken, "%s", is.Wrong)
	}
	return r, nil
}
