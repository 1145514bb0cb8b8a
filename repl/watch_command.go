package repl

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"dmalloc/internal/core/plural"
	tty "dmalloc/internal/core/terminal"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/history"
)

const (
	defaultWatchInterval = 2 * time.Second
	minWatchInterval     = 100 * time.Millisecond
)

// watchRequest holds the arguments of `watch`.
type watchRequest struct {
	interval time.Duration
	times    int // 0: until Ctrl-C
	line     string
}

func watchVerb() Verb {
	return Verb{
		Name:           "watch",
		NoAbbreviation: true,
		Forms:          []string{"LINE", "[DURATION] [--times COUNT] LINE"},
		Run:            (*Shell).runWatch,
		Effects:        []Effect{NoChange},
		Long:           true,
		Does:           "repeat a command and highlight what changed",
		More:           "The command runs every 2 seconds, or every DURATION, until you press Ctrl-C. Scripts must pass --times. On a terminal, the output is redrawn in place with the changes highlighted. Otherwise the results are printed one after another; with -o json, each is one object.",
		Examples:       []string{"watch --times 2 nodes", "watch 500ms --times 3 companies"},
	}
}

// parseWatch converts the arguments of `watch`.
func parseWatch(c *Call) (w watchRequest, err error) {
	w = watchRequest{interval: defaultWatchInterval, line: strings.TrimLeft(c.Tail, Spaces)}
	if len(c.Args) > 0 {
		text := c.Args[0].Text
		interval, ok := parseInterval(text)
		if !ok || interval < minWatchInterval || interval > maxTimeout {
			return w, message.Errorf(message.InvalidArgument,
				"invalid watch interval %s: expected %v to %v", message.Quote(text), minWatchInterval, maxTimeout)
		}
		w.interval = interval
	}
	if times, ok := c.Option("--times"); ok {
		if w.times, err = ParseCount(times.Text); err != nil {
			return w, err
		}
	}
	if w.line == "" {
		return w, c.Usage("watch requires a command")
	}
	return w, nil
}

// runsItsTail reports whether the command is `watch` or `on`, whose LINE is another command to run.
func (v *Verb) runsItsTail() bool { return v.Name == "watch" || v.Name == "on" }

// watchedLine returns the command that a line beginning with `watch` or `on` runs, and any other line unchanged.
func watchedLine(line string) string {
	c, err := parseNext(line)
	if err != nil || c.Verb == nil || !c.Verb.runsItsTail() {
		return line
	}
	tailBegun := c.HasTail && (c.Tail != "" || strings.HasSuffix(line, " "))
	if !tailBegun || c.more {
		return line
	}
	return c.Tail
}

// parseInterval reads a duration, or a number of seconds as sleep(1) and watch(1) do.
func parseInterval(w string) (time.Duration, bool) {
	if d, err := message.ParseDuration(w); err == nil {
		return d, true
	}
	seconds, err := strconv.ParseFloat(w, 64)
	valid := err == nil && math.Abs(seconds) <= math.MaxInt32 // also refuses NaN, and values that would overflow a Duration
	return time.Duration(math.Round(seconds * float64(time.Second))), valid
}

// runWatch repeats a command. On a terminal it redraws the output in place and highlights changes. Otherwise it prints each result
// as if the command had been typed again.
func (s *Shell) runWatch(c *Call) (Result, error) {
	w, err := parseWatch(c)
	switch {
	case err != nil:
		return Result{}, err
	case s.Watching:
		return Result{}, message.Errorf(message.InvalidArgument, "watch cannot be nested")
	case w.times == 0 && s.interrupts == nil: // interrupts is nil in a script
		return Result{}, c.Usage("watch requires --times in a script, where Ctrl-C cannot stop it")
	}

	// The line runs in a copy of the shell. The copy keeps it out of the history, and leaves Ctrl-C to cancel `watch` as a whole.
	inner := *s
	inner.history = &history.History{}
	inner.interrupts = nil
	inner.Watching = true
	inner.failed = false
	if s.Ask != nil {
		inner.Ask = func(string) (string, error) { return "", nil } // decline every confirmation
	}

	round := inner.runLine
	redrawInPlace := s.interrupts != nil && s.Output == "table" && !IsDumbTerminal()
	if redrawInPlace {
		defer s.Console.endPage()
		s.Console.takeScreen()
		d := &watchScreen{sh: s, inner: &inner, request: w}
		round = d.round
	} else {
		s.Console.StopPaging()
	}

	declined := s.declinedSince() // reports whether a run has needed a confirmation, which inner.Ask declines
	for n := 1; ; n++ {
		round(c.Ctx, w.line)
		done := n == w.times || inner.finished(c.Ctx) || declined()
		if done || !wait.Sleep(c.Ctx, w.interval) {
			break
		}
	}

	// Take over what the runs have changed in the copy.
	s.references = inner.references
	s.KeepReference() // each run has already set or unset its reference, so the outcome of `watch` must not change that
	s.Receipts = inner.Receipts
	s.NoReceipt = inner.NoReceipt
	s.Retry = inner.Retry
	s.exiting = inner.exiting
	s.failed = s.failed || inner.failed
	s.firstFailure = inner.firstFailure
	s.unsaved = inner.unsaved

	if declined() {
		return Result{}, message.Errorf(message.Canceled, "`watch` has stopped, because it cannot ask for confirmation; run the command alone, or run `set yes on` first")
	}
	if err := c.Ctx.Err(); err != nil && !errors.Is(context.Cause(c.Ctx), errCanceled) { // Ctrl-C is the normal way to end it
		return Result{}, err
	}
	return Result{Printed: true, PrintedJSON: true}, nil
}

// watchScreen draws each run of the command in the same place.
type watchScreen struct {
	sh, inner *Shell // sh has the terminal, and inner runs the command
	request   watchRequest
	before    string // the output of the previous run
	begun     bool   // a run has been drawn
}

// round runs the command once into a buffer, and redraws the screen with its output.
func (d *watchScreen) round(ctx context.Context, line string) {
	var answer bytes.Buffer
	// The buffer has no terminal behind it, so its console takes the width and the colors of the real one.
	con := newConsole(&answer, &answer, nil, nil)
	con.outIsTerminal = true // so that messages follow their result
	con.Width = d.sh.Console.Width
	con.errWidth = d.sh.Console.Width
	con.outColor.Store(d.sh.Console.Colors())
	con.errColor.Store(d.sh.Console.Colors())

	d.inner.Console = con
	d.inner.runLine(ctx, line)
	if ctx.Err() != nil {
		return // a partial result would replace a complete one
	}

	now := answer.String()
	clock := d.sh.Options.now().Format(time.TimeOnly)
	title := fmt.Sprintf("%s  every %v: %s", clock, d.request.interval, format.Escape(line, false))
	width, height := terminalSize(d.sh.Options.Out)
	text := "\x1b[H" // move the cursor to the top left
	if !d.begun {
		text = strings.Repeat("\n", height) + text // scroll the previous contents up
	}
	text += frame(title, tty.MarkChanges(d.before, now, d.begun), width, height)
	d.before = now
	d.begun = true
	_, _ = d.sh.Console.Write([]byte(text))
	d.sh.Console.Flush()
}

// frame renders a title and as many lines as fit below it. It overwrites the previous frame: \x1b[K erases the rest of each row, and
// \x1b[J erases the rest of the screen.
func frame(title string, lines []string, width, height int) string {
	width = max(width, 1)
	var b strings.Builder
	b.WriteString(tty.Clip(title, width) + "\x1b[K\n")
	freeRows := height - 3 // less the title, the count of omitted lines, and the cursor
	for i, line := range lines {
		freeRows -= max(1, (tty.Width(line)+width-1)/width)
		if freeRows < 0 {
			fmt.Fprintf(&b, "… %s more\x1b[K\n", plural.Count(len(lines)-i, "line"))
			break
		}
		b.WriteString(line + format.Reset + "\x1b[K\n")
	}
	return b.String() + "\x1b[J"
}
