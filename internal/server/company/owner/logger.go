package owner

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"github.com/lni/dragonboat/v4/logger"
	sm "github.com/lni/dragonboat/v4/statemachine"
)

var logOnce sync.Once

// LogTo sends Dragonboat's log to l. Only the first call has an effect.
func LogTo(l *slog.Logger) {
	logOnce.Do(func() {
		logger.SetLoggerFactory(func(pkg string) logger.ILogger { return &slogAdapter{l.With("part", "raft/"+pkg)} })
	})
}

// slogAdapter forwards Dragonboat's warnings and errors. It logs informational messages at debug level, because they are noise to
// users.
type slogAdapter struct{ l *slog.Logger }

func (b *slogAdapter) SetLevel(logger.LogLevel)         {}
func (b *slogAdapter) Debugf(string, ...any)            {}
func (b *slogAdapter) Infof(format string, args ...any) { b.l.Debug(fmt.Sprintf(format, args...)) }
func (b *slogAdapter) Warningf(format string, args ...any) {
	b.l.Warn(fmt.Sprintf(format, args...))
}

// Errorf makes an exception for a stopped snapshot. The machine stops one on purpose, as when no other owner has confirmed it.
func (b *slogAdapter) Errorf(format string, args ...any) {
	if slices.ContainsFunc(args, isSnapshotStopped) {
		b.Infof(format, args...)
		return
	}
	b.l.Error(fmt.Sprintf(format, args...))
}

func isSnapshotStopped(arg any) bool {
	err, _ := arg.(error)
	return errors.Is(err, sm.ErrSnapshotStopped)
}

// Panicf must panic, because Dragonboat relies on it not returning.
func (b *slogAdapter) Panicf(format string, args ...any) {
	s := fmt.Sprintf(format, args...)
	b.l.Error(s)
	panic(s)
}
