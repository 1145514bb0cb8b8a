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

// open opens the log file in place of the current one, and directs crash reports to it.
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

// Write appends to the log. It rotates the log first if p would make it exceed maxLog.
func (l *Log) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	info, err := l.file.Stat()
	if err == nil && info.Size()+int64(len(p)) > maxLog {
		if err := l.rotate(); err != nil {
			_ = l.file.Truncate(0) // stay within the limit anyway
		}
	}
	return l.file.Write(p)
}

// rotate makes the current file the previous one, and starts a new file. l.mu is held.
func (l *Log) rotate() error {
	if err := l.dir.Rename(logFile, logFile+".1"); err != nil {
		return err
	}
	return l.open()
}
