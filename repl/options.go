package repl

import (
	"cmp"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"dmalloc/client"
	"dmalloc/internal/client/api"
	"dmalloc/message"
	"dmalloc/repl/internal/userfile"
)

// Exit statuses of Run.
const (
	ExitOK     = 0 // every command succeeded, or the shell was interactive
	ExitFailed = 1 // at least one failed
	ExitUsage  = 2 // the options were wrong: nothing ran
)

// Options configure a shell. Only Heap is required.
type Options struct {
	Heap    api.Heap
	Control client.Launcher // nil: kill, revive, pause and resume answer unsupported
	Grapher Grapher         // nil: graph answers unsupported
	Watcher GraphWatcher    // nil: graph --follow answers unsupported
	Dialer  Dialer          // nil: drill and demo answer unsupported
	Begin   Begin           // nil: begin answers unsupported
	Drill   DrillSetup

	In  io.Reader // nil: standard input
	Out io.Writer // results; nil: standard output
	Err io.Writer // messages; nil: standard error

	Interactive bool     // edit lines on a terminal, with prompt, completion and history; In and Out must be terminals
	Commands    []string // run these and exit; each may hold several, separated by ';' outside quotes
	Script      string   // run this file after Commands and exit; "-" is In

	Output  string        // table, json or csv; "" means table
	Timeout time.Duration // how long one command may take; 0 means 5 s
	// AdaptTimeout, if not nil, returns a timeout that suits the cluster. Its result replaces Timeout before each command, until the
	// user runs `set timeout`.
	AdaptTimeout func() time.Duration
	StopOnError  bool   // exit after the first command that fails
	Ungrouped    bool   // send each line of a script alone, and never together with the next ones
	Yes          bool   // never ask for a confirmation
	Color        string // auto, on or off; "" means auto: a terminal without NO_COLOR
	Version      string // of this program, for sysdump
	History      string // file for the lines of an interactive shell; "" means DefaultHistory()

	// Notices receives a function that prints a message without disturbing the edited line or a command's progress. The launcher
	// uses it. The function may be called at any time, even after the shell has ended.
	Notices func(say func(text string))

	now func() time.Time // the clock, which tests replace
}

const (
	defaultTimeout = 5 * time.Second
	maxTimeout     = 24 * time.Hour
)

// Formats that results can be printed in, and values of Options.Color.
var (
	outputs    = []string{"table", "json", "csv"}
	colorModes = []string{"auto", "on", "off"}
)

// WithDefaults fills in the defaults and validates the options.
func (o Options) WithDefaults() (Options, error) {
	if o.Heap == nil {
		return o, message.Errorf(message.InvalidArgument, "a shell requires a heap")
	}

	if o.In == nil {
		o.In = os.Stdin
	}
	if o.Out == nil {
		o.Out = os.Stdout
	}
	if o.Err == nil {
		o.Err = os.Stderr
	}
	o.Output = cmp.Or(o.Output, outputs[0])
	o.Color = cmp.Or(o.Color, colorModes[0])
	o.Timeout = cmp.Or(o.Timeout, defaultTimeout)
	if o.History == "" {
		o.History = DefaultHistory()
	}
	if o.now == nil {
		o.now = time.Now
	}

	if err := OneOf("output", o.Output, outputs); err != nil {
		return o, err
	}
	if err := OneOf("color", o.Color, colorModes); err != nil {
		return o, err
	}
	if o.Timeout < time.Millisecond || o.Timeout > maxTimeout {
		return o, message.Errorf(message.InvalidArgument, "invalid timeout %v: expected 1ms to %v", o.Timeout, maxTimeout)
	}
	if o.Interactive && (!IsTerminal(o.In) || !IsTerminal(o.Out)) {
		return o, message.Errorf(message.InvalidArgument, "an interactive shell requires a terminal for input and output; use -c, -f or a pipe")
	}
	return o, nil
}

// OneOf returns an error unless value is in allowed. name is the subject of the error.
func OneOf(name, value string, allowed []string) error {
	if slices.Contains(allowed, value) {
		return nil
	}
	return message.Errorf(message.InvalidArgument, "%s cannot be %s: expected one of %s", name, message.Quote(value), strings.Join(allowed, ", "))
}

// IsTerminal reports whether a reader or writer is a terminal.
func IsTerminal(x any) bool {
	f, ok := x.(interface{ Fd() uintptr })
	return ok && term.IsTerminal(int(f.Fd()))
}

// ReplaceFile replaces a file atomically with what write produces.
func ReplaceFile(name string, write func(io.Writer) error) error {
	return userfile.Save(name, userfile.Options{Access: userfile.Public}, write)
}

// ReplacePrivateFile is ReplaceFile for backups and diagnostic archives, which only their owner may read.
func ReplacePrivateFile(name string, write func(io.Writer) error) error {
	return userfile.Save(name, userfile.Archive(), write)
}

// DefaultHistory returns the history file of an interactive shell: DMALLOC_HISTORY, or dmalloc/history in the user's state
// directory. It returns "" for a user without a writable home, as in a container or under a service's account.
func DefaultHistory() string {
	if f := os.Getenv("DMALLOC_HISTORY"); f != "" {
		return f
	}
	if dir := os.Getenv("XDG_STATE_HOME"); filepath.IsAbs(dir) {
		return filepath.Join(dir, "dmalloc", "history")
	}
	home, err := os.UserHomeDir()
	if err != nil || unix.Access(home, unix.W_OK) != nil {
		return ""
	}
	return filepath.Join(home, ".local", "state", "dmalloc", "history")
}
