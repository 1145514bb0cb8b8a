package member

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"time"
)

// logWriter passes memberlist's log lines to slog. It limits their rate, because a cluster with failures produces a flood.
type logWriter struct {
	log *slog.Logger

	mu          sync.Mutex // guards what follows
	windowStart time.Time
	lines       int // since windowStart
	suppressed  int
}

func (w *logWriter) Write(line []byte) (int, error) {
	if w.log.Enabled(context.Background(), slog.LevelDebug) {
		if suppressed, ok := w.admit(time.Now()); ok {
			text := strings.TrimSpace(string(line))
			if _, rest, found := strings.Cut(text, "memberlist: "); found {
				text = rest
			}
			w.log.Debug("gossip", "says", text, "unsaid", suppressed)
		}
	}
	return len(line), nil
}

// admit reports whether to log a line, and how many lines were suppressed before it.
func (w *logWriter) admit(now time.Time) (suppressed int, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if now.Sub(w.windowStart) >= time.Second {
		w.windowStart = now
		w.lines = 0
	}
	w.lines++
	if w.lines > maxLogLines {
		w.suppressed++
		return 0, false
	}
	suppressed = w.suppressed
	w.suppressed = 0
	return suppressed, true
}
