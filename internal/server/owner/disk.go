package owner

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/vfs"

	"dmalloc/internal/server/faultfs"
	"dmalloc/internal/server/logfile"
	"dmalloc/internal/server/owner/tanlog"
	"dmalloc/internal/server/powerfs"
	"dmalloc/message"
)

// sentinel stands between Dragonboat and the disk. Dragonboat panics on a write that failed, in a goroutine
// where nobody can recover. The sentinel reports the failure instead, once, and does not let the call return:
// what was not written is never acknowledged, and the process ends by its own will and with one line.
// Goroutines that are held so end with the process.
type diskGuard struct {
	node   message.NodeID
	dir    string
	report func(error) // nil: failures pass on to Dragonboat
	armed  atomic.Bool // holds the caller of what failed; not while the caller is ours
	failed chan struct{}

	inner   vfs.FS // that the failures are not told of
	fs      vfs.FS
	disk    faultfs.Disk
	journal *logfile.Journal // nil: none

	mu  sync.Mutex
	err error // the first failure
}

func newDiskGuard(cfg Config) *diskGuard {
	s := &diskGuard{node: cfg.Node, dir: cfg.Dir, report: cfg.Failed, failed: make(chan struct{}), inner: cfg.Files, disk: cfg.Disk}
	if s.inner == nil {
		s.inner = powerfs.FS
	}
	s.wrap()
	return s
}

// wrap makes the file system that Dragonboat gets.
func (s *diskGuard) wrap() {
	files := logfile.Wrap(s.inner, logfile.Options{Log: isLog, Room: tanlog.RoomMark(), Journal: s.journal})
	s.fs = faultfs.Wrap(files, faultfs.Options{Disk: s.disk, Failed: s.onFailure})
}

// heard is told of each failure, in the goroutine that met it.
func (s *diskGuard) onFailure(op, path string, cause error) { s.halt(s.explain(op, path, cause)) }

// halt records the reason for which the node must end. Once Dragonboat runs, it reports the first reason and never returns.
func (s *diskGuard) halt(reason error) {
	block := s.report != nil && s.armed.Load()
	s.mu.Lock()
	if s.err == nil {
		s.err = reason
		if block { // before anyone else can see the failure: who gets it as an error finds it reported
			s.report(s.err)
		}
		close(s.failed)
	}
	s.mu.Unlock()
	if block {
		select {} // see sentinel
	}
}

func (s *diskGuard) failure() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// remedies say what a failure is and what to do about it.
var remedies = []struct {
	causes []error
	is, do string
}{
	{[]error{syscall.ENOSPC, syscall.EDQUOT}, "is full", "free some space and run `revive %s`; no acknowledged data was lost"},
	{[]error{syscall.EROFS, syscall.EACCES, syscall.EPERM}, "is not writable", "make it writable and run `revive %s`; no acknowledged data was lost"},
	{[]error{syscall.EMFILE, syscall.ENFILE}, "cannot be used, because too many files are open", "raise the open file limit and run `revive %s`"},
	{[]error{nil}, "failed", "check the disk and run `revive %s`, adding --wipe if the data is damaged"},
}

func (s *diskGuard) explain(op, path string, cause error) error {
	if rel, err := filepath.Rel(s.dir, path); err == nil {
		path = rel
	}
	for _, r := range remedies {
		for _, c := range r.causes {
			if c == nil || errors.Is(cause, c) {
				return &message.Error{Code: message.Unavailable, Err: rootCause(cause), Text: fmt.Sprintf(
					"the disk of node %s (directory %s) %s; "+r.do+"; failed to %s %s", s.node, s.dir, r.is, s.node, op, path)}
			}
		}
	}
	return cause
}

// plain takes the path, which is named already, out of an error.
func rootCause(err error) error {
	for range 16 { // a bound, should an error contain itself
		var next error
		switch e := err.(type) {
		case interface{ Cause() error }: // a stack around the error
			next = e.Cause()
		case interface{ Unwrap() error }:
			next = e.Unwrap()
		}
		if next == nil || errors.Is(err, faultfs.ErrFull) && !errors.Is(next, faultfs.ErrFull) {
			return err
		}
		err = next
	}
	return err
}

// prepare readies the directory, of which dir below it is Dragonboat's.
func (s *diskGuard) prepare(dir string) error {
	err := s.probe()
	if err == nil {
		s.syncAncestors()
		err = s.removeAbortedStart(dir)
	}
	if err == nil {
		err = s.syncTree(dir)
	}
	if failure := s.failure(); failure != nil {
		return failure
	}
	return err
}

// clear removes what a first start left that ended before there was a replica: Dragonboat writes its flag files in
// place, and does not start from half of one. Whoever knows that there was a replica finds it missing.
func (s *diskGuard) removeAbortedStart(dir string) error {
	if had, err := s.hasReplica(dir); had || err != nil {
		return err
	}
	return s.fs.RemoveAll(dir)
}

// hasReplica says whether there is a trace of any replica: founders, a log, a snapshot.
func (s *diskGuard) hasReplica(dir string) (bool, error) {
	names, err := s.fs.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	for _, name := range names {
		for _, trace := range []string{"bootstrap/BOOTSTRAP-", "tandb/node-", "/snapshot-part-"} { // below HOST/DEPLOYMENT
			in, prefix, _ := strings.Cut(trace, "/")
			if strings.HasPrefix(name, prefix) && (in == "" || in == filepath.Base(dir)) {
				return true, nil
			}
		}
		path := filepath.Join(dir, name)
		if info, err := s.fs.Stat(path); err == nil && info.IsDir() {
			if had, err := s.hasReplica(path); had || err != nil {
				return had, err
			}
		}
	}
	return false, err
}

// probe writes, syncs and removes a file: what cannot be written is found before anything counts on it.
func (s *diskGuard) probe() error {
	path := filepath.Join(s.dir, "probe")
	if err := s.fs.MkdirAll(s.dir, 0o700); err != nil {
		return err
	}
	f, err := s.fs.Create(path)
	if err != nil {
		return err
	}
	_, err = f.Write([]byte("can this directory be written?\n"))
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close(), s.fs.Remove(path))
}

// settle makes durable what the process before this one wrote. When that one was killed, the end of its log may be
// only in the system's memory: Dragonboat reads it, builds upon it, and does not sync it. A power loss then takes
// from the middle of the log what was taken for granted.
func (s *diskGuard) syncTree(dir string) error {
	names, err := s.fs.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, name := range names {
		if name == "LOCK" { // closing it would give up a lock that this process may hold
			continue
		}
		path := filepath.Join(dir, name)
		info, err := s.fs.Stat(path)
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return err
		case info.IsDir():
			if err := s.syncTree(path); err != nil {
				return err
			}
		case info.Mode().IsRegular():
			s.releaseReserved(path, info.Size())
			if err := s.sync(path); err != nil {
				return err
			}
		}
	}
	return errors.Join(err, s.sync(dir))
}

// trim gives back what was reserved behind the end of a log that nobody writes any more: each start begins a new one,
// and a node that is killed again and again would fill the disk. What cannot be given
// back stays reserved, which hurts nobody else.
func (s *diskGuard) releaseReserved(path string, size int64) {
	if isLog(path) && s.inner == powerfs.FS {
		_ = os.Truncate(path, size)
	}
}

// cut takes the room out of logs of which a process was killed, and what a power failure left of a write into it: Dragonboat
// would take both for records, and is told neither. It is durable before Dragonboat notes where in the log everything is.
func (s *diskGuard) truncateLogs(rooms []tanlog.Room) error {
	for _, r := range rooms {
		err := os.Truncate(r.File, r.End)
		if err == nil {
			err = s.sync(r.File)
		}
		if err != nil {
			return s.explain("shorten", r.File, err)
		}
	}
	return nil
}

func (s *diskGuard) sync(path string) error {
	f, err := s.fs.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// name makes the names of the directory and of those above it durable: who made them may not have done it, and
// all that is acknowledged would go with a name. Directories that are not ours to open are somebody else's to keep.
// The directories above a temporary one are left out, because its name need not survive a power failure.
func (s *diskGuard) syncAncestors() {
	temporary := powerfs.IsTemporary(s.dir)
	for dir := s.dir; !temporary || powerfs.IsTemporary(dir); dir = filepath.Dir(dir) {
		if d, err := s.inner.OpenDir(dir); err == nil {
			_ = d.Sync()
			_ = d.Close()
		}
		if dir == filepath.Dir(dir) {
			return
		}
	}
}

// open opens Dragonboat's files. Our own goroutine does it, so that failures may return, and panics too.
func (s *diskGuard) open(format int, cfg config.NodeHostConfig) (nh *dragonboat.NodeHost, err error) {
	defer func() {
		if r := recover(); r != nil {
			err = message.Errorf(message.Internal, "Dragonboat panicked: %v", r)
		}
		if err == nil && nh == nil { // it recovers from some of its panics and returns nothing at all
			err = message.Errorf(message.Internal, "Dragonboat failed to start without reporting an error")
		}
		if failure := s.failure(); failure != nil {
			nh, err = nil, failure // whatever it started has nothing to do, and ends with the process
		} else if err != nil {
			err = fmt.Errorf("open the Raft log in %s: %w", filepath.Join(s.dir, raftDir), err)
		}
		s.armed.Store(err == nil)
	}()
	if cfg.Expert.FS, cfg.NodeHostDir, err = s.virtualize(format, cfg.DeploymentID); err != nil {
		return nil, err
	}
	return dragonboat.NewNodeHost(cfg)
}

// run has Dragonboat do what may use the disk, and comes back also if it is held.
func (s *diskGuard) run(f func() error) error {
	if s.report == nil {
		return f()
	}
	if err := s.failure(); err != nil {
		return err
	}
	done := make(chan error, 1)
	go func() { done <- f() }()
	select {
	case err := <-done:
		return err
	case <-s.failed:
		return s.failure()
	}
}

// resign ends the leadership of all replicas after halt: requests that wait are answered, and
// no new ones are taken.
func (h *Host) resignOnFailure() {
	select {
	case <-h.ctx.Done():
	case <-h.disk.failed:
		for _, r := range h.Replicas() {
			r.setLeader(message.NoNode, 0, false)
		}
	}
}
