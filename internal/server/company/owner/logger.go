package owner

import (
	"fmt"
	"log/slog"
	"sync"

	"github.com/lni/dragonboat/v4/logger"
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
func (b *slogAdapter) Errorf(format string, args ...any) { b.l.Error(fmt.Sprintf(format, args...)) }

// Panicf must panic, because Dragonboat relies on it not returning.
func (b *slogAdapter) Panicf(format string, args ...any) {
	s := fmt.Sprintf(format, args...)
	b.l.Error(s)
	panic(s)
}
