package daemon

import (
	"io"
	"log/slog"
)

// NewProcess returns a Process that logs to w from a level on, and keeps its last lines.
func NewProcess(version string, w io.Writer, level slog.Level) Process {
	kept := &journal{}
	return Process{Version: version, Journal: kept.Last, Log: slog.New(slog.NewTextHandler(io.MultiWriter(w, kept), &slog.HandlerOptions{Level: level}))}
}
