package background

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"dmalloc/internal/sys/atomicfile"
	"dmalloc/internal/sys/platform"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	lockFile   = "launcher.lock"
	recordFile = "launcher.json"
	logFile    = "launcher.log"

	pollInterval = 10 * time.Millisecond
	exitTimeout  = 5 * time.Second // for the process of a launcher that has already released the data directory
)

// Owns reports whether this package creates files with that name in a data directory.
func Owns(name string) bool {
	return slices.Contains([]string{lockFile, recordFile, recordFile + ".tmp", logFile, logFile + ".1"}, name)
}

// ErrNotRunning means that no launcher uses the directory.
var ErrNotRunning = errors.New("no launcher is running")

// Record says how to connect to a running cluster.
type Record struct {
	Cluster   string   `json:"cluster"`
	Addresses []string `json:"addresses"`            // of the nodes' message ports
	Certs     string   `json:"certs,omitempty"`      // absolute
	TokenFile string   `json:"token_file,omitempty"` // absolute
}

// Claim marks this process as the launcher of a data directory. It keeps working if the directory is renamed.
type Claim struct {
	dir *os.Root

	mu        sync.Mutex
	published []byte // the current contents of the record file
	withdrawn bool   // Publish does nothing from now on
}

// NewClaim claims a directory by locking launcher.lock. The caller must already hold the data directory's own lock, which is a
// different one. The claim lasts until the process ends, so that Stop returns only after the launcher has exited.
func NewClaim(ctx context.Context, dir string) (_ *Claim, err error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			_ = root.Close()
			err = message.Errorf(message.InvalidArgument, "cannot lock %s: %v", filepath.Join(dir, lockFile), err)
		}
	}()

	// A record that a crashed launcher has left must be gone before the lock is held (BACKGROUND2).
	if err := root.Remove(recordFile); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	// Stop compares the boot ID with its own, to learn whether the launcher runs on the same machine.
	if err := root.WriteFile(lockFile, []byte(platform.BootID()), 0o600); err != nil {
		return nil, err
	}

	// The lock must last until the process ends, so use a bare descriptor. The finalizer of an os.File would close it.
	fd, err := unix.Open(filepath.Join(dir, lockFile), unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}

	// The previous launcher holds this lock until its process has ended, so retry for a while.
	ctx, cancel := context.WithTimeout(ctx, exitTimeout)
	defer cancel()
	for {
		err = unix.FcntlFlock(uintptr(fd), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK})
		if err == nil {
			return &Claim{dir: root}, nil
		}
		busy := errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EACCES)
		if !busy || !wait.Sleep(ctx, pollInterval) {
			_ = unix.Close(fd)
			return nil, err
		}
	}
}

// Publish replaces the record if it has changed. The record is not synced, because it is invalid after a crash.
func (c *Claim) Publish(r Record) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	b := append(message.JSON(r), '\n')
	if c.withdrawn || slices.Equal(b, c.published) {
		return nil
	}

	err := atomicfile.WriteFile(c.dir.OpenFile, recordFile, b, atomicfile.Options{Rename: c.dir.Rename, NoSync: true})
	if err != nil {
		return fmt.Errorf("cannot write %s: %w", filepath.Join(c.dir.Name(), recordFile), err)
	}
	c.published = b
	return nil
}

// Withdraw deletes the record, and keeps it from being published again.
func (c *Claim) Withdraw() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.withdrawn = true
	_ = c.dir.Remove(recordFile) // the next launcher tries again
}

// openLock opens the lock file of a running launcher, and returns its process ID. The error is ErrNotRunning if there is none.
func openLock(dir string) (f *os.File, pid int, err error) {
	f, err = os.Open(filepath.Join(dir, lockFile))
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil, 0, ErrNotRunning
	}
	if err != nil {
		return nil, 0, message.Errorf(message.Forbidden, "cannot look for a launcher: %v; run the command as the user who started the cluster", err)
	}
	pid, err = holder(f)
	if err != nil {
		_ = f.Close()
		return nil, 0, err
	}
	return f, pid, nil
}

// holder returns the ID of the process that has locked f. The ID is not positive if the process is on another machine or in another
// PID namespace.
func holder(f *os.File) (pid int, err error) {
	// F_GETLK takes no lock. It describes the lock that would conflict, or sets the type to F_UNLCK.
	lock := unix.Flock_t{Type: unix.F_WRLCK}
	if err := unix.FcntlFlock(f.Fd(), unix.F_GETLK, &lock); err != nil {
		return 0, fmt.Errorf("cannot query the lock on %s: %w", f.Name(), err)
	}
	if lock.Type == unix.F_UNLCK {
		return 0, ErrNotRunning
	}
	return int(lock.Pid), nil
}

// Find returns the record of the launcher that uses a directory.
func Find(dir string) (r Record, err error) {
	f, _, err := openLock(dir)
	if err != nil {
		return r, err
	}
	defer f.Close()

	path := filepath.Join(dir, recordFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return r, message.Errorf(message.Unavailable, "the cluster in %s is starting or stopping; try again, or wait for it with `dmalloc status --wait 1m`", dir)
	}
	if err == nil {
		err = json.Unmarshal(b, &r)
	}
	if err != nil {
		return r, message.Errorf(message.Corrupt, "cannot read %s: %v; use --connect, or restart the cluster", path, err)
	}
	return r, nil
}

// Stop sends SIGTERM to the launcher that uses a directory, and waits until its process has ended.
func Stop(ctx context.Context, dir string) error {
	f, pid, err := openLock(dir)
	if err != nil {
		return err
	}
	defer f.Close()

	// The lock file has the boot ID of the launcher's machine. If that differs, the file system is shared, and pid means nothing
	// here.
	bootID, _ := io.ReadAll(io.LimitReader(f, 1024))
	elsewhere := pid <= 0 || string(bootID) != platform.BootID()
	if elsewhere {
		return message.Errorf(message.Unsupported, "the launcher of %s runs on another machine or in another container; run `dmalloc down` there", dir)
	}

	running := func() bool {
		current, err := holder(f)
		return err == nil && current == pid
	}
	p, err := os.FindProcess(pid)
	if err != nil {
		return err
	}
	defer p.Release()

	// On Linux, p now refers to one process even if its ID is reused. Check that this process is the launcher.
	if running() {
		err := p.Signal(syscall.SIGTERM)
		if err != nil && !errors.Is(err, os.ErrProcessDone) {
			return message.Errorf(message.Forbidden, "cannot signal the launcher (process %d): %v; run the command as the user who started the cluster", pid, err)
		}
	}
	if running() {
		_ = p.Signal(syscall.SIGCONT) // in case it is suspended
	}

	for running() {
		if !wait.Sleep(ctx, pollInterval) {
			return message.Errorf(message.Timeout, "the launcher (process %d) is still stopping; run `dmalloc down` again to keep waiting", pid)
		}
	}
	return nil
}
