package repl

import (
	"strconv"
	"strings"
	"time"

	"dmalloc/internal/sys/wait"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// setting is a row of `set`.
type setting struct {
	name   string
	values []string // empty: a duration
	get    func(s *Shell) string
	set    func(s *Shell, value string)
}

// Words that say what happens after a command failed.
var afterErrors = []string{"go-on", "stop"}

func shellVerbs() []verb {
	return []verb{
		{name: "set", forms: []string{"[NAME] [VALUE]"}, run: (*Shell).settings, effects: []effect{noChange},
			does:     "show or change the shell's settings",
			more:     "output selects the format of results, and timeout limits how long a command may take. color is auto (only on a terminal), on or off. errors decides whether the shell continues (go-on) or stops after a failed command. " + "yes skips all confirmations, timing prints how long each command took, and pager shows long output in $PAGER (less by default). receipts makes later changes provable with `receipt`. An interactive shell reads its initial settings from ~/.config/dmalloc/rc.",
			examples: []string{"set", "set output json", "set timeout 10s", "set errors stop", "set timing on", "set pager off"}},
		{name: "history", forms: []string{"[COUNT]"}, run: (*Shell).history, effects: []effect{noChange},
			does:     "list the most recent command lines",
			more:     "An interactive shell saves its history in the file named by DMALLOC_HISTORY, or in $XDG_STATE_HOME/dmalloc/history.",
			examples: []string{"history", "history 10"}},
		watchVerb(),
		{name: "clear", whole: true, forms: []string{""}, run: (*Shell).clear, effects: []effect{noChange},
			does:     "clear the screen",
			examples: []string{"clear"}},
		{name: "sleep", forms: []string{"SECONDS"}, run: (*Shell).sleep, effects: []effect{noChange}, long: true,
			does:     "wait for a number of seconds",
			examples: []string{"sleep 0.1"}},
		{name: "echo", forms: []string{"TEXT"}, run: (*Shell).echo, effects: []effect{noChange},
			does:     "print TEXT",
			examples: []string{"echo the heap before the kill"}},
		{name: "exit", aliases: []string{"quit", `\q`}, forms: []string{""}, run: (*Shell).exit, effects: []effect{noChange},
			does:     "exit the shell (or press Ctrl-D)",
			examples: []string{"exit"}},
	}
}

func allSettings() []setting {
	switches := []string{"on", "off"}
	return []setting{
		{"output", outputs, func(s *Shell) string { return s.output }, func(s *Shell, v string) { s.output = v }},
		{"timeout", nil, func(s *Shell) string { return s.timeout.String() }, func(s *Shell, v string) { s.timeout, _ = time.ParseDuration(v) }},
		{"color", colours, func(s *Shell) string { return s.colour }, func(s *Shell, v string) { s.colour = v; s.con.setColour(v) }},
		{"errors", afterErrors, func(s *Shell) string { return afterErrors[bit(s.stop)] }, func(s *Shell, v string) { s.stop = v == afterErrors[1] }},
		{"yes", switches, func(s *Shell) string { return format.OnOff(s.yes) }, func(s *Shell, v string) { s.yes = v == "on" }},
		{"timing", switches, func(s *Shell) string { return format.OnOff(s.timing) }, func(s *Shell, v string) { s.timing = v == "on" }},
		{"pager", switches, func(s *Shell) string { return format.OnOff(s.paging) }, func(s *Shell, v string) { s.paging = v == "on" }},
		{"receipts", switches, func(s *Shell) string { return format.OnOff(s.proving) }, func(s *Shell, v string) { s.proving = v == "on" }},
	}
}

func bit(b bool) int {
	if b {
		return 1
	}
	return 0
}

// settingValues lists what a setting can be, for completion.
func settingValues(name string) []string {
	for _, x := range allSettings() {
		if x.name == name && x.values == nil {
			return []string{"5s", "10s", "1m"}
		}
		if x.name == name {
			return x.values
		}
	}
	return nil
}

// settings is `set`, `set NAME` and `set NAME VALUE`.
func (s *Shell) settings(c *call) (result, error) {
	r := result{columns: []string{"name", "value"}}
	if len(c.args) == 0 {
		for _, x := range allSettings() {
			r.rows = append(r.rows, []string{x.name, x.get(s)})
			r.fields = append(r.fields, field{x.name, x.get(s)})
		}
		return r, nil
	}
	var names []string
	for _, x := range allSettings() {
		if names = append(names, x.name); x.name != c.args[0].text {
			continue
		}
		if len(c.args) > 1 {
			value := c.args[1].text
			if err := x.judge(value); err != nil {
				return result{}, err
			}
			x.set(s, value)
		}
		return result{text: x.name + " " + x.get(s) + "\n", fields: []field{{"name", x.name}, {"value", x.get(s)}}}, nil
	}
	return result{}, message.Errorf(message.InvalidArgument, "unknown setting %s: expected one of %s; to store data, use `w` or `reg w`", message.Quote(c.args[0].text), strings.Join(names, ", "))
}

func (x setting) judge(value string) error {
	if x.values != nil {
		return oneOf(x.name, value, x.values)
	}
	if d, err := time.ParseDuration(value); err != nil || d < time.Millisecond || d > maxTimeout {
		return message.Errorf(message.InvalidArgument, "%s cannot be %s: expected a duration from 1ms to %v, such as 500ms, 5s or 1m", x.name, message.Quote(value), maxTimeout)
	}
	return nil
}

func (s *Shell) history(c *call) (result, error) {
	lines := s.past.lines
	if len(c.args) > 0 {
		n, err := parseCount(c.args[0].text)
		if err != nil {
			return result{}, err
		}
		lines = lines[max(0, len(lines)-n):]
	}
	r := result{fields: []field{{"lines", format.NonNil(lines)}}, columns: []string{"line"}, empty: "the history is empty"}
	for _, l := range lines {
		r.rows = append(r.rows, []string{l})
		r.text += format.Escape(l, false) + "\n"
	}
	return r, nil
}

// longestSleep is in seconds: a script that waits longer has probably mistaken the unit.
const longestSleep = 3600

func (s *Shell) sleep(c *call) (result, error) {
	seconds, err := strconv.ParseFloat(c.args[0].text, 64)
	if err != nil || !(seconds >= 0 && seconds <= longestSleep) {
		return result{}, message.Errorf(message.InvalidArgument, "invalid sleep time %s: expected a number of seconds from 0 to %d", message.Quote(c.args[0].text), longestSleep)
	}
	if !wait.Sleep(c.ctx, time.Duration(seconds*float64(time.Second))) {
		return result{}, c.ctx.Err()
	}
	return result{fields: []field{{"seconds", seconds}}}, nil
}

func (s *Shell) echo(c *call) (result, error) {
	return result{text: format.Escape(c.tail, true) + "\n", fields: []field{{"text", c.tail}}}, nil
}

func (s *Shell) exit(*call) (result, error) {
	s.leaving = true
	return result{}, nil
}

// clear empties the screen of a terminal, and what can be scrolled back to. A script has none.
func (s *Shell) clear(*call) (result, error) {
	if !s.con.outTerm || isDumb() {
		return result{}, nil
	}
	_, err := s.con.Write([]byte("\x1b[H\x1b[2J\x1b[3J"))
	return result{}, err
}
