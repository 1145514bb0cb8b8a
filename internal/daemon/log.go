package daemon

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"sync"
	"time"

	"dmalloc/internal/server/observe/audit"
	"dmalloc/internal/server/observe/events"
)

// LogOptions select what a node logs, and how.
type LogOptions struct {
	Level    slog.Level
	JSON     bool
	Launched bool // a launcher shows the last lines if the node fails
}

// NewLogger returns a logger that writes one line to w for each record. Both formats escape control characters.
func NewLogger(w io.Writer, o LogOptions) *slog.Logger {
	options := &slog.HandlerOptions{Level: o.Level, ReplaceAttr: readable}
	h := &logHandler{Handler: slog.NewTextHandler(w, options), launched: o.Launched}
	if o.JSON {
		h.Handler = slog.NewJSONHandler(w, options)
	}
	if o.Level > slog.LevelDebug { // at the level debug, repeated lines are kept
		h.repeats = &repeats{seen: map[string]*repeat{}}
	}
	return slog.New(h)
}

// NewProcess returns a Process that logs to w, and keeps its last lines.
func NewProcess(version string, w io.Writer, o LogOptions) Process {
	kept := &journal{}
	return Process{Version: version, Journal: kept.Last, Log: NewLogger(io.MultiWriter(kept, w), o)}
}

// readable writes durations with their unit. In JSON they would be a bare number of nanoseconds.
func readable(_ []string, a slog.Attr) slog.Attr {
	if a.Value.Kind() == slog.KindDuration {
		a.Value = slog.StringValue(a.Value.Duration().String())
	}
	return a
}

// logHandler adjusts the level of a record by the part of the node that wrote it, and drops repetitions.
type logHandler struct {
	slog.Handler
	launched bool
	repeats  *repeats // nil keeps every line
	part     string   // the attribute "part", which names the component that logs
	attrs    string   // all attributes from WithAttrs, for the key that identifies a repeated line
}

func (h *logHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	next := *h
	next.Handler = h.Handler.WithAttrs(attrs)
	for _, a := range attrs {
		next.attrs += " " + a.String()
		if a.Key == "part" {
			next.part = a.Value.String()
		}
	}
	return &next
}

func (h *logHandler) WithGroup(name string) slog.Handler {
	next := *h
	next.Handler = h.Handler.WithGroup(name)
	return &next
}

// level returns the level at which a record is logged. It demotes the warnings that would be noise.
func (h *logHandler) level(level slog.Level) slog.Level {
	switch {
	case level != slog.LevelWarn: // only warnings are demoted
	case h.launched && h.logsEvents():
		// The launcher reports cluster events itself. In the node's last lines, they would bury the cause of a failure.
		return slog.LevelInfo
	case !h.launched && strings.HasPrefix(h.part, "raft/"):
		return slog.LevelDebug // Dragonboat warns about every vote and every message to a node that is down
	}
	return level
}

// logsEvents reports whether h belongs to the event log or the audit log.
func (h *logHandler) logsEvents() bool {
	return h.part == events.Part || h.part == audit.Part
}

func (h *logHandler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.Handler.Enabled(ctx, h.level(level))
}

func (h *logHandler) Handle(ctx context.Context, r slog.Record) error {
	r.Level = h.level(r.Level)

	// Suppress repeated warnings and errors. Two parts are exempt: each cluster event is a new change even if its text is the
	// same, and package audit limits its own lines.
	if h.repeats != nil && r.Level >= slog.LevelWarn && !h.logsEvents() {
		key := r.Message + h.attrs
		r.Attrs(func(a slog.Attr) bool {
			key += " " + a.String()
			return true
		})
		dropped, keep := h.repeats.admit(key, r.Time)
		if !keep {
			return nil
		}
		if dropped > 0 {
			r = r.Clone()
			r.AddAttrs(slog.Int("repeated", dropped))
		}
	}
	return h.Handler.Handle(ctx, r)
}

const (
	repeatGap   = 30 * time.Second // a line that has not occurred for this long is logged again
	remindEvery = time.Hour        // interval at which a recurring line is logged
	maxRepeats  = 1024             // lines that are remembered
)

// repeats recognizes the warnings of a task that fails in the same way at each retry.
type repeats struct {
	mu   sync.Mutex
	seen map[string]*repeat
}

// repeat is the history of one line.
type repeat struct {
	logged  time.Time // when it was last logged
	last    time.Time // when it last occurred
	dropped int       // occurrences since it was last logged
}

// admit reports whether a line is to be logged, and how often it has been dropped since the last time.
func (p *repeats) admit(key string, now time.Time) (dropped int, keep bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if r := p.seen[key]; r != nil {
		recurring := now.Sub(r.last) < repeatGap
		reminderDue := now.Sub(r.logged) >= remindEvery
		if recurring && !reminderDue {
			r.last = now
			r.dropped++
			return 0, false
		}
		dropped = r.dropped
	} else if len(p.seen) == maxRepeats {
		clear(p.seen) // bounds the memory; at worst, each line is logged once more
	}
	p.seen[key] = &repeat{logged: now, last: now}
	return dropped, true
}

// CaptureStderr turns what libraries and child processes write to os.Stderr into records of log, for the rest of the
// process's life. The Go runtime's report of a crash does not pass through os.Stderr.
func CaptureStderr(log *slog.Logger) error {
	r, w, err := os.Pipe()
	if err != nil {
		return fmt.Errorf("capture standard error: %w", err)
	}
	os.Stderr = w

	go func() { // ends with the process
		lines := bufio.NewReader(r)
		for {
			line, _, err := lines.ReadLine() // a long line comes in pieces
			if err != nil {
				return
			}
			log.Warn("output on standard error", "text", string(line))
		}
	}()
	return nil
}
