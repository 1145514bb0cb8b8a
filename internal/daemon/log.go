package daemon

import (
	"io"
	"log/slog"
)

// LogOptions select what a node logs, and how.
type LogOptions struct {
	Level slog.Level
	JSON  bool
}

// NewLogger returns a logger that writes one line to w for each record. Both formats escape control characters.
func NewLogger(w io.Writer, o LogOptions) *slog.Logger {
	options := &slog.HandlerOptions{Level: o.Level}
	if o.JSON {
		return slog.New(slog.NewJSONHandler(w, options))
	}
	return slog.New(slog.NewTextHandler(w, options))
}

// NewProcess returns a Process that logs to w, and keeps its last lines.
func NewProcess(version string, w io.Writer, o LogOptions) Process {
	kept := &journal{}
	return Process{Version: version, Journal: kept.Last, Log: NewLogger(io.MultiWriter(kept, w), o)}
}
