package owner

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/vfs"

	"dmalloc/internal/server/company/logfile"
	"dmalloc/internal/server/company/owner/catchup"
	"dmalloc/internal/server/company/owner/tanlog"
	"dmalloc/internal/server/faults/faultfs"
	"dmalloc/internal/server/faults/powerfs"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file has two subjects. The first is what happens when the disk fails (diskGuard, halt, explain, run). The second is what
// a starting node does to the files of its previous process before Dragonboat opens them (prepare, truncateLogs, open).

// diskGuard sits between Dragonboat and the disk (OWNER5). When a write fails, Dragonboat panics in a goroutine where no caller
// can recover. The guard instead reports the first failure and blocks the failed call forever. Unwritten data is thus never
// acknowledged, and the process can exit in an orderly way with a one-line error. The blocked goroutines end with the process.
type diskGuard struct {
	node   message.NodeID
	dir    string        // the node's directory; Dragonboat's files are in its subdirectory raftDir
	report func(error)   // Config.Failed; if nil, failures are returned to Dragonboat
	armed  atomic.Bool   // failed calls block. It is set once Dragonboat has started; until then, Open returns the errors
	failed chan struct{} // closed at the first failure

	inner   vfs.FS           // the underlying file system, whose failures are not reported
	fs      vfs.FS           // inner with the layers that wrap adds
	disk    faultfs.Disk     // injects faults; may be nil
	journal *logfile.Journal // may be nil

	// These fields have nothing to do with failures. They let a slow start show that it advances: see countSyncs.
	meter    *catchup.Meter            // reports the progress of long work
	counting atomic.Pointer[time.Time] // the time from which syncs count as progress, or nil
	syncs    atomic.Uint64             // the number of syncs that have counted

	mu  sync.Mutex
	err error // the first failure
}

func newDiskGuard(cfg Config) *diskGuard {
	s := &diskGuard{
		node:   cfg.Node,
		dir:    cfg.Dir,
		report: cfg.Failed,
		failed: make(chan struct{}),
		inner:  cfg.Files,
		disk:   cfg.Disk,
		meter:  &catchup.Meter{Report: cfg.Progress},
	}
	if s.inner == nil {
		s.inner = powerfs.FS
	}
	s.wrap()
	return s
}

// wrap builds the file system that Dragonboat uses. A call passes through faultfs, which injects faults and reports failures to
// onFailure, then through logfile, which speeds up the logs, and reaches s.inner.
func (s *diskGuard) wrap() {
	files := logfile.Wrap(s.inner, logfile.Options{
		Log:         isLog,
		Bulk:        isSnapshot,
		FillPattern: tanlog.FillPattern(),
		Journal:     s.journal,
	})
	// faultfs calls gone to learn whether a missing file means that the node's directory has vanished.
	s.fs = faultfs.Wrap(files, faultfs.Options{Disk: s.disk, Failed: s.onFailure, Gone: s.gone, Synced: s.synced})
}

// countSyncs makes syncs count as progress until stop is called. A node or a replica needs dozens of consecutive syncs to start.
// On a slow disk, that takes longer than a launcher or systemd waits without a sign of progress.
func (s *diskGuard) countSyncs() (stop func()) {
	began := new(time.Now())
	// Host.Status also reads counting, as a sign that Dragonboat may be locked while it changes files.
	s.counting.Store(began)
	return func() { s.counting.CompareAndSwap(began, nil) } // has no effect after a later countSyncs
}

// synced is called after each sync. It reports progress if countSyncs has been in effect for at least a second.
func (s *diskGuard) synced() {
	if began := s.counting.Load(); began != nil && time.Since(*began) >= time.Second {
		s.meter.Advance(catchup.Syncing, 0, s.syncs.Add(1))
	}
}

// isSnapshot reports whether a file is a Raft snapshot (*.gbsnap) or an initial state (seed-*).
func isSnapshot(path string) bool {
	return filepath.Ext(path) == ".gbsnap" || strings.HasPrefix(filepath.Base(path), "seed-")
}

// gone reports whether Dragonboat's directory has been deleted or moved since Open.
func (s *diskGuard) gone() bool {
	if !s.armed.Load() { // until Dragonboat has started, the directory need not exist
		return false
	}
	_, err := s.inner.Stat(filepath.Join(s.dir, raftDir))
	return errors.Is(err, fs.ErrNotExist)
}

// onFailure is called for each disk failure, in the goroutine whose call failed.
func (s *diskGuard) onFailure(op, path string, cause error) { s.halt(s.explain(op, path, cause)) }

// halt records why the node must exit. If the guard is armed and has a report function, halt reports the first reason and never
// returns.
func (s *diskGuard) halt(reason error) {
	block := s.report != nil && s.armed.Load()
	s.mu.Lock()
	if s.err == nil {
		s.err = reason
		if block { // report first, so that a caller who gets the failure as an error finds it already reported
			s.report(s.err)
		}
		close(s.failed)
	}

	s.mu.Unlock()
	if block {
		select {} // see diskGuard
	}
}

func (s *diskGuard) failure() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// remedies maps the causes of a failure to a description and advice. The last row matches any cause.
var remedies = []struct {
	causes        []error
	state, advice string // advice is a format for the node's ID
}{
	{
		causes: []error{syscall.ENOSPC, syscall.EDQUOT},
		state:  "is full",
		advice: "free some space and run `revive %s`; no acknowledged data was lost",
	},
	{
		causes: []error{syscall.EROFS, syscall.EACCES, syscall.EPERM},
		state:  "is not writable",
		advice: "make it writable and run `revive %s`; no acknowledged data was lost",
	},
	{
		causes: []error{syscall.EMFILE, syscall.ENFILE},
		state:  "cannot be used, because too many files are open",
		advice: "raise the open file limit and run `revive %s`",
	},
	{
		causes: []error{fs.ErrNotExist},
		state:  "has lost its files, which were deleted or moved while the node was running",
		advice: "put them back, or run `revive %s --wipe`",
	},
	{
		causes: []error{nil},
		state:  "failed",
		advice: "check the disk and run `revive %s`, adding --wipe if the data is damaged",
	},
}

// explain returns the error that tells the user about a disk failure, with its remedy.
// op and path are the operation that failed, and its file.
func (s *diskGuard) explain(op, path string, cause error) error {
	if rel, err := filepath.Rel(s.dir, path); err == nil {
		path = rel
	}

	for _, r := range remedies {
		for _, c := range r.causes {
			if c == nil || errors.Is(cause, c) {
				format := "the disk of node %s (directory %s) %s; " + r.advice + "; failed to %s %s"
				return &message.Error{
					Code: message.Unavailable,
					Err:  rootCause(cause),
					Text: fmt.Sprintf(format, s.node, s.dir, r.state, s.node, op, path),
				}
			}
		}
	}
	return cause
}

// rootCause unwraps an error to drop the path, which the caller's message already names.
func rootCause(err error) error {
	for range 16 { // bounded in case an error wraps itself
		var next error
		switch e := err.(type) {
		case interface{ Cause() error }: // an error with a stack trace
			next = e.Cause()
		case interface{ Unwrap() error }:
			next = e.Unwrap()
		}
		if next == nil {
			return err
		}
		if errors.Is(err, faultfs.ErrFull) && !errors.Is(next, faultfs.ErrFull) { // keep the sign that the fault was injected
			return err
		}
		err = next
	}
	return err
}

// prepare checks that the node's directory is writable, and makes its contents durable. dir is Dragonboat's subdirectory.
func (s *diskGuard) prepare(dir string) error {
	err := s.probe()
	if err == nil {
		s.syncAncestors()
		err = s.removeAbortedStart(dir)
	}
	if err == nil {
		err = s.syncTree(dir)
	}
	if failure := s.failure(); failure != nil { // it explains the cause and the remedy, so it takes precedence over err
		return failure
	}
	return err
}

// removeAbortedStart removes dir if it holds no replica. Dragonboat writes its flag files in place, and refuses to start if an
// interrupted first start has left a partial one. This hides no data loss: the caller still finds that its replicas are missing.
func (s *diskGuard) removeAbortedStart(dir string) error {
	if had, err := s.hasReplica(dir); had || err != nil {
		return err
	}
	return s.fs.RemoveAll(dir)
}

// hasReplica reports whether dir holds any trace of a replica: a bootstrap record, a log or a snapshot.
func (s *diskGuard) hasReplica(dir string) (bool, error) {
	names, err := s.fs.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}

	for _, name := range names {
		if belongsToReplica(dir, name) {
			return true, nil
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

// belongsToReplica reports whether an entry of dir is a bootstrap record, in which Dragonboat stores a replica's initial
// members, or a directory of logs (tandb/node-…) or of snapshots. These names are Dragonboat's.
func belongsToReplica(dir, name string) bool {
	switch {
	case strings.HasPrefix(name, "BOOTSTRAP-"):
		return filepath.Base(dir) == "bootstrap"
	case strings.HasPrefix(name, "node-"):
		return filepath.Base(dir) == "tandb"
	}
	return strings.HasPrefix(name, "snapshot-part-")
}

// probe writes, syncs and removes a file, to detect an unwritable directory before anything depends on it.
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

// syncTree makes the files of the previous process durable (OWNER6). If that process was killed, the tail of its log may be only
// in the page cache. Dragonboat reads that tail and relies on it, but does not sync it, so a later power failure would leave a
// hole in the middle of the log.
func (s *diskGuard) syncTree(dir string) error {
	names, err := s.fs.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	syncChild := func(name string) error { return s.syncEntry(filepath.Join(dir, name)) }
	err = errors.Join(err, syncEach(names, syncChild))
	return errors.Join(err, s.sync(dir))
}

// parallelSyncs is the number of files that are synced at once. One at a time would take a minute on a slow disk.
const parallelSyncs = 8

// syncEach calls f for all elements, parallelSyncs at a time.
func syncEach[T any](all []T, f func(T) error) (err error) {
	for batch := range slices.Chunk(all, parallelSyncs) {
		err = errors.Join(err, wait.Each(batch, f))
	}
	return err
}

// syncEntry syncs a file, or a directory with all that it contains.
func (s *diskGuard) syncEntry(path string) error {
	info, err := s.fs.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist): // nothing to sync
	case err != nil:
		return err
	case info.IsDir():
		return s.syncTree(path)
	case info.Mode().IsRegular() && filepath.Base(path) != "LOCK": // closing LOCK would release a lock that this process may hold
		s.releaseReserved(path, info.Size())
		return s.sync(path)
	}
	return nil
}

// releaseReserved frees the disk space that is reserved beyond the end of an old log file. Each start creates a new file, so a
// node that is killed repeatedly would otherwise fill the disk. A failure is harmless: the space just stays reserved.
func (s *diskGuard) releaseReserved(path string, size int64) {
	if isLog(path) && s.inner == powerfs.FS { // os.Truncate works only if the files are on the OS file system
		_ = os.Truncate(path, size)
	}
}

// truncateLogs removes the preallocated space that a killed process has left in its logs, along with any write into that space
// that a power failure has torn. Dragonboat knows of neither, and would read both as records. The truncation is durable before
// Dragonboat indexes the log.
func (s *diskGuard) truncateLogs(logs []tanlog.Preallocated) error {
	for _, log := range logs {
		err := os.Truncate(log.File, log.End)
		if err == nil {
			err = s.sync(log.File)
		}
		if err != nil {
			return s.explain("shorten", log.File, err)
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

// syncAncestors syncs the node's directory and its ancestors. Their creator may not have done so, and losing one directory entry
// would lose all acknowledged data. It skips the directories that it cannot open, which are not this node's responsibility. It
// also skips the ancestors of a temporary directory, which need not survive a power failure.
func (s *diskGuard) syncAncestors() {
	var syncs sync.WaitGroup
	defer syncs.Wait()
	temporary := powerfs.IsTemporary(s.dir)
	for dir := s.dir; !temporary || powerfs.IsTemporary(dir); dir = filepath.Dir(dir) {
		if d, err := s.inner.OpenDir(dir); err == nil { // not s.fs, through which a failure would stop the node
			syncs.Go(func() {
				_ = d.Sync()
				_ = d.Close()
			})
		}
		if dir == filepath.Dir(dir) {
			return
		}
	}
}

// open starts Dragonboat. This happens in the caller's goroutine, so disk failures and panics can be returned as errors. format
// is the cluster's data format. If open succeeds, it arms the guard.
func (s *diskGuard) open(cfg config.NodeHostConfig) (nh *dragonboat.NodeHost, err error) {
	defer func() {
		if r := recover(); r != nil {
			err = message.Errorf(message.Internal, "Dragonboat panicked: %v", r)
		}
		if err == nil && nh == nil { // NewNodeHost recovers from some of its panics and returns nil, nil
			err = message.Errorf(message.Internal, "Dragonboat failed to start without reporting an error")
		}
		if failure := s.failure(); failure != nil {
			nh, err = nil, failure // any goroutines that it has started are idle, and end with the process
		} else if err != nil {
			err = fmt.Errorf("open the Raft log in %s: %w", filepath.Join(s.dir, raftDir), err)
		}
		s.armed.Store(err == nil)
	}()

	// Dragonboat gets paths that do not depend on the node's directory or host name (paths.go).
	cfg.Expert.FS, cfg.NodeHostDir, err = s.virtualize(cfg.DeploymentID)
	if err != nil {
		return nil, err
	}
	return dragonboat.NewNodeHost(cfg)
}

// run calls f, which may use the disk. If the disk fails, run returns the failure even though f is blocked forever.
func (s *diskGuard) run(f func() error) error {
	if s.report == nil { // failed calls do not block then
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

// resignOnFailure waits for halt and then ends the leadership of all replicas, so that pending requests get a reply and new ones
// are refused.
func (h *Host) resignOnFailure() {
	select {
	case <-h.ctx.Done():
	case <-h.disk.failed:
		for _, r := range h.Replicas() {
			r.setLeader(message.NoNode, 0, false) // no leader, in no term
		}
	}
}
