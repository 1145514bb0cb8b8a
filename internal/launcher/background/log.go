package background

import (
	"os"
	"path/filepath"
	"runtime/debug"
	"sync"
)

// maxLog is the size at which the log is rotated.
const maxLog = 4 << 20

// LogPath returns the path of the log in a data directory.
func LogPath(dir string) string { return filepath.Join(dir, logFile) }

// Log appends to launcher.log, and keeps one previous file. It also receives the report of a crash of this process.
type Log struct {
	dir  *os.Root
	mu   sync.Mutex
	file *os.File
}

// OpenLog opens the log of the claimed directory. It stays open until the process ends.
func (c *Claim) OpenLog() (*Log, error) {
	l := &Log{dir: c.dir}
	return l, l.open()
}

func (l *Log) open() error {
	f, err := l.dir.OpenFile(logFile, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	if l.file != nil {
		_ = l.file.Close()
	}
	l.file = f
	return debug.SetCrashOutput(f, debug.CrashOptions{})
}

func (l *Log) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if info, err := l.file.Stat(); err == nil && info.Size()+int64(len(p)) > maxLog {
		if l.dir.Rename(logFile, logFile+".1") != nil || l.open() != nil {
			_ = l.file.Truncate(0) // keep the bound even so
		}
	}
	return l.file.Write(p)
}
