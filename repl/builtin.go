package repl

import (
	"strings"
	"time"

	"dmalloc/internal/sys/wait"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// setting is a row of `set`.
type setting struct {
	name   string
	values []string // the allowed values; nil if the value is a duration
	get    func(s *Shell) string
	set    func(s *Shell, value string)
}

// afterErrors are the values of the setting "errors".
var afterErrors = []string{"go-on", "stop"}

// shellVerbs returns the commands that control the shell itself, other than help and aliases.
func shellVerbs() []Verb {
	return []Verb{
		{
			Name:    "set",
			Forms:   []string{"[NAME] [VALUE]"},
			Run:     (*Shell).settings,
			Effects: []Effect{NoChange},
			Does:    "show or change the shell's settings",
			More: "output selects the format of results, and timeout limits how long a command may take. color is auto (only on a terminal), on or off. errors decides whether the shell continues (go-on) or stops after a failed command. " +
				"yes skips all confirmations, timing prints how long each command took, and pager shows long output in $PAGER (less by default). receipts makes later changes provable with `receipt`. An interactive shell reads its initial settings from ~/.config/dmalloc/rc.",
			Examples: []string{"set", "set output json", "set timeout 10s", "set errors stop", "set timing on", "set pager off"},
		},
		{
			Name:     "history",
			Forms:    []string{"[COUNT]"},
			Run:      (*Shell).listHistory,
			Effects:  []Effect{NoChange},
			Does:     "list the most recent command lines",
			More:     "An interactive shell saves its history in the file named by DMALLOC_HISTORY, or in $XDG_STATE_HOME/dmalloc/history.",
			Examples: []string{"history", "history 10"},
		},
		watchVerb(),
		onVerb(),
		{
			Name:           "clear",
			NoAbbreviation: true,
			Forms:          []string{""},
			Run:            (*Shell).clear,
			Effects:        []Effect{NoChange},
			Does:           "clear the screen",
			Examples:       []string{"clear"},
		},
		{
			Name:     "sleep",
			Forms:    []string{"DURATION"},
			Run:      (*Shell).sleep,
			Effects:  []Effect{NoChange},
			Long:     true,
			Does:     "wait for up to an hour",
			More:     "A number without a unit means seconds.",
			Examples: []string{"sleep 100ms", "sleep 0.1"},
		},
		{
			Name:     "echo",
			Forms:    []string{"TEXT"},
			Run:      (*Shell).echo,
			Effects:  []Effect{NoChange},
			Does:     "print TEXT",
			Examples: []string{"echo the heap before the kill"},
		},
		{
			Name:    "exit",
			Aliases: []string{"quit", `\q`},
			Forms:   []string{"[--yes]"},
			Run:     (*Shell).exit,
			Effects: []Effect{NoChange},
			Does:    "exit the shell (or press Ctrl-D)",
			More: "Exiting the shell of `dmalloc up` stops the cluster. Without --data that deletes it, so an interactive shell " +
				"asks first if other programs have stored data.",
			Examples: []string{"exit"},
		},
	}
}

// allSettings returns the settings in the order in which `set` lists them.
func allSettings() []setting {
	return []setting{
		{
			name:   "output",
			values: outputs,
			get:    func(s *Shell) string { return s.Output },
			set:    func(s *Shell, v string) { s.Output = v },
		},
		{
			name: "timeout",
			get:  func(s *Shell) string { return s.Timeout.String() },
			set: func(s *Shell, v string) {
				s.Timeout, _ = message.ParseDuration(v) // validate has accepted v
				s.Options.AdaptTimeout = nil            // otherwise it would replace the user's choice before the next command
			},
		},
		{
			name:   "color",
			values: colorModes,
			get:    func(s *Shell) string { return s.color },
			set: func(s *Shell, v string) {
				s.color = v
				s.Console.setColor(v)
			},
		},
		{
			name:   "errors",
			values: afterErrors,
			get: func(s *Shell) string {
				if s.stopOnError {
					return "stop"
				}
				return "go-on"
			},
			set: func(s *Shell, v string) { s.stopOnError = v == "stop" },
		},
		onOffSetting("yes", func(s *Shell) *bool { return &s.Yes }),
		onOffSetting("timing", func(s *Shell) *bool { return &s.timing }),
		onOffSetting("pager", func(s *Shell) *bool { return &s.paging }),
		onOffSetting("receipts", func(s *Shell) *bool { return &s.receiptsOn }),
	}
}

// onOffSetting returns a setting that is stored in a boolean field of the shell.
func onOffSetting(name string, field func(*Shell) *bool) setting {
	return setting{
		name:   name,
		values: []string{"on", "off"},
		get:    func(s *Shell) string { return format.OnOff(*field(s)) },
		set:    func(s *Shell, v string) { *field(s) = v == "on" },
	}
}

// settingValues lists what a setting can be, for completion.
func settingValues(name string) []string {
	for _, x := range allSettings() {
		if x.name != name {
			continue
		}
		if x.values == nil {
			return []string{"5s", "10s", "1m"}
		}
		return x.values
	}
	return nil
}

// settings is `set`, `set NAME` and `set NAME VALUE`.
func (s *Shell) settings(c *Call) (Result, error) {
	r := Result{Columns: []string{"name", "value"}}
	if len(c.Args) == 0 {
		for _, x := range allSettings() {
			r.Rows = append(r.Rows, []string{x.name, x.get(s)})
			r.Fields = append(r.Fields, Field{x.name, x.get(s)})
		}
		return r, nil
	}

	var names []string
	for _, x := range allSettings() {
		names = append(names, x.name)
		if x.name != c.Args[0].Text {
			continue
		}
		if len(c.Args) > 1 {
			value := c.Args[1].Text
			if err := x.validate(value); err != nil {
				return Result{}, err
			}
			x.set(s, value)
		}
		return Result{Text: x.name + " " + x.get(s) + "\n", Fields: []Field{{"name", x.name}, {"value", x.get(s)}}}, nil
	}
	return Result{}, message.Errorf(message.InvalidArgument, "unknown setting %s: expected one of %s; to store data, use `w` or `reg w`", message.Quote(c.Args[0].Text), strings.Join(names, ", "))
}

func (x setting) validate(value string) error {
	if x.values != nil {
		return OneOf(x.name, value, x.values)
	}
	if d, err := message.ParseDuration(value); err != nil || d < time.Millisecond || d > maxTimeout {
		return message.Errorf(message.InvalidArgument, "%s cannot be %s: expected a duration from 1ms to %v, such as 500ms, 5s or 1m", x.name, message.Quote(value), maxTimeout)
	}
	return nil
}

func (s *Shell) listHistory(c *Call) (Result, error) {
	lines := s.history.Lines
	if len(c.Args) > 0 {
		n, err := ParseCount(c.Args[0].Text)
		if err != nil {
			return Result{}, err
		}
		lines = lines[max(0, len(lines)-n):]
	}

	r := Result{Fields: []Field{{"lines", format.NonNil(lines)}}, Columns: []string{"line"}, Empty: "the history is empty"}
	for _, l := range lines {
		r.Rows = append(r.Rows, []string{l})
		r.Text += format.Escape(l, false) + "\n"
	}
	return r, nil
}

// longestSleep catches scripts that have mistaken the unit.
const longestSleep = time.Hour

func (s *Shell) sleep(c *Call) (Result, error) {
	d, ok := parseInterval(c.Args[0].Text)
	if !ok || d < 0 || d > longestSleep {
		return Result{}, message.Errorf(message.InvalidArgument, "invalid sleep time %s: expected a duration of up to 1h, such as 500ms, or a number of seconds", message.Quote(c.Args[0].Text))
	}
	if !wait.Sleep(c.Ctx, d) {
		return Result{}, c.Ctx.Err()
	}
	return Result{Fields: []Field{{"seconds", d.Seconds()}}}, nil
}

func (s *Shell) echo(c *Call) (Result, error) {
	return Result{Text: format.Escape(c.Tail, true) + "\n", Fields: []Field{{"text", c.Tail}}}, nil
}

// clear erases the screen and the scrollback of a terminal. It does nothing in a script.
func (s *Shell) clear(*Call) (Result, error) {
	if !s.Console.outIsTerminal || IsDumbTerminal() {
		return Result{}, nil
	}
	_, err := s.Console.Write([]byte("\x1b[H\x1b[2J\x1b[3J")) // cursor to the top left, erase the screen, erase the scrollback
	return Result{}, err
}
