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

// monkeyLauncher is a launcher that can run a chaos monkey, which injects random faults in the background.
type monkeyLauncher interface {
	Monkey(ctx context.Context, q message.MonkeyRequest) (message.Monkey, error)
}

func monkeyVerb() repl.Verb {
	return repl.Verb{
		Name:           "monkey",
		Forms:          []string{"", "start [HOW...]", "stop"},
		Run:            monkey,
		Effects:        []repl.Effect{repl.NoChange},
		Long:           true,
		NoAbbreviation: true,
		Does:           "inject random faults while the cluster is in use",
		Each: []string{
			"show the faults injected so far, as a script",
			"start injecting and healing random faults",
			"stop, heal the cluster and compare the owners",
		},
		More: "The monkey (a chaos monkey) runs in the launcher, so it continues after this shell exits. It injects one " +
			"fault at a time. Before each fault it checks which nodes are already down, so that no company loses its " +
			"majority. Unlike a drill, it does not need exclusive use of the heap, and it does not check the results " +
			"of client operations.",
		Examples: []string{"monkey start --every 30s --faults kill,pause --at leaders --seed 7", "monkey", "monkey stop"},
	}
}

// monkeyOption is an option of `monkey start`.
type monkeyOption struct {
	name  string
	value string // the placeholder for its value in the help text
	does  string
	set   monkeySetter
}

// monkeySetter parses the value of an option and stores it in q.
type monkeySetter = func(q *message.MonkeyRequest, value string) error

func allMonkeyOptions() []monkeyOption {
	everyMS := func(q *message.MonkeyRequest) *int64 { return &q.EveryMS }
	forMS := func(q *message.MonkeyRequest) *int64 { return &q.ForMS }

	return []monkeyOption{
		{
			name:  "--every",
			value: "TIME",
			does:  "mean interval between the starts of two faults (default 30s)",
			set:   durationSetter("--every", message.MonkeySlowestMS*time.Millisecond, everyMS),
		},
		{
			name:  "--faults",
			value: "LIST",
			does:  "comma-separated fault kinds: kill, pause, partition, oneway, slow, drop, disk-slow, memory (default: all except the last two)",
			set: func(q *message.MonkeyRequest, v string) error {
				q.Faults = v
				if strings.TrimSpace(v) == "" {
					return message.Errorf(message.InvalidArgument,
						"--faults requires a list of fault kinds, such as kill,pause; omit it to use the defaults")
				}
				return nil
			},
		},
		{
			name:  "--at",
			value: "leaders|backups",
			does:  "target only the nodes that lead a company, or only the other nodes",
			set: func(q *message.MonkeyRequest, v string) error {
				if v != message.MonkeyLeaders && v != message.MonkeyBackups {
					return message.Errorf(message.InvalidArgument, "--at must be leaders or backups, not %s", message.Quote(v))
				}
				q.At = v
				return nil
			},
		},
		{
			name:  "--seed",
			value: "N",
			does:  "random seed for the fault schedule (default: chosen at random)",
			set: func(q *message.MonkeyRequest, v string) (err error) {
				if q.Seed, err = message.ParseNumber(v); err != nil {
					return message.Errorf(message.InvalidArgument, "invalid seed %s: expected a positive integer", message.Quote(v))
				}
				return nil
			},
		},
		{
			name:  "--for",
			value: "TIME",
			does:  "stop after this duration (default: run until `monkey stop`)",
			set:   durationSetter("--for", maxDrill, forMS),
		},
	}
}

// durationSetter returns the setter of an option that takes a duration from one second to maximum. It stores the duration, in
// milliseconds, in the request's field that field selects.
func durationSetter(name string, maximum time.Duration, field func(q *message.MonkeyRequest) *int64) monkeySetter {
	return func(q *message.MonkeyRequest, v string) error {
		d, err := message.ParseDuration(v)
		if err != nil || d < time.Second || d > maximum {
			return message.Errorf(message.InvalidArgument,
				"invalid %s value %s: expected 1s to %s, such as 30s", name, message.Quote(v), format.Duration(maximum))
		}
		*field(q) = d.Milliseconds()
		return nil
	}
}

// monkeyOptions returns the help text of HOW, the placeholder for the options in the usage of `monkey start`.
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
		return q, nil // an empty request only asks for the monkey's state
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

// monkey is the command `monkey`. It starts or stops the launcher's monkey, or reports what the monkey has done.
func monkey(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	q, err := parseMonkey(c)
	if err != nil {
		return repl.Result{}, err
	}
	launcher, ok := s.Options.Control.(monkeyLauncher)
	if !ok {
		return repl.Result{}, message.Errorf(message.Unsupported,
			"cannot run the monkey: this cluster has no launcher to kill and revive nodes; start the cluster with `dmalloc up`")
	}
	state, err := launcher.Monkey(c.Ctx, q)
	if err != nil {
		return repl.Result{}, err
	}

	r := repl.Result{
		Columns: []string{"running", "seed", "faults", "passed", "elections", "longest_ms", "verified", "wrong"},
		Rows: [][]string{{
			fmt.Sprint(state.Running),
			format.Plain(state.Seed),
			format.Plain(state.Faults),
			format.Plain(state.Passed),
			format.Plain(state.Elections),
			format.Plain(state.LongestMS),
			format.Plain(state.Verified),
			state.Wrong,
		}},
		Fields: []repl.Field{
			{"running", state.Running},
			{"seed", state.Seed},
			{"every_ms", state.EveryMS},
			{"began_ms", state.BeganMS},
			{"took_ms", state.TookMS},
			{"faults", state.Faults},
			{"kinds", state.Kinds},
			{"passed", state.Passed},
			{"elections", state.Elections},
			{"longest_ms", state.LongestMS},
			{"verified", state.Verified},
			{"wrong", state.Wrong},
			{"now", state.Now},
			{"text", state.Text},
			{"script", format.NonNil(state.Script)},
		},
	}

	switch {
	case q.Do == message.MonkeyStart:
		interval := time.Duration(state.EveryMS) * time.Millisecond
		r.Text = fmt.Sprintf("monkey started with seed %d: one fault about every %s; run `monkey stop` to stop it\n",
			state.Seed, interval)
		return r, nil
	case q.Do == "" && len(state.Script) > 0: // `monkey` without arguments
		script := strings.Join(state.Script, "\n")
		r.Text = fmt.Sprintf("# seed %d: %s\n%s\n", state.Seed, format.Escape(state.Text, false), format.Escape(script, true))
	default:
		r.Text = format.Escape(state.Text, false) + "\n"
	}
	if state.Wrong != "" { // the comparison of the owners has found a difference
		r.Failure = message.Errorf(message.Broken, "%s", state.Wrong)
	}
	return r, nil
}
