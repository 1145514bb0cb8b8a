package resources

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"dmalloc/internal/sys/coalesce"
	"dmalloc/internal/sys/platform"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	probeInterval = 5 * time.Second
	stalledAfter  = 5 * time.Second // a probe that takes longer means that the disk hangs
)

// DiskStalled returns for how long the disk has not responded, or 0 if it works (RESOURCES3). A disk that has completed a probe too
// late counts as hanging until it completes one in time. A probe is a synced write, which probeLoop makes periodically.
func (s *Service) DiskStalled() time.Duration {
	var longest time.Duration
	if began := s.probeBegan.Load(); began != nil { // a probe is in progress
		longest = time.Since(*began)
	}
	longest = max(longest, time.Duration(s.lastProbe.Load())) // lastProbe is the duration of the last complete probe
	if longest < stalledAfter {
		return 0
	}
	return longest
}

// nextProbe returns the time until the next probe. After a stall there is no pause, so that the end of the stall shows at once.
func (s *Service) nextProbe() time.Duration {
	if s.DiskStalled() > 0 {
		return 0
	}
	return coalesce.Until(probeInterval) // the next multiple of the interval, so that an idle node's timers fire together
}

// probeLoop probes the disk and measures the machine until the node stops. It writes to the lock file, whose contents mean nothing.
func (s *Service) probeLoop() {
	ctx := s.host.Context()
	lock, err := os.OpenFile(filepath.Join(s.host.Dir(), "lock"), os.O_WRONLY, 0)
	if err == nil {
		defer lock.Close()
	}

	for err == nil && ctx.Err() == nil && wait.Sleep(ctx, s.nextProbe()) {
		began := time.Now()
		s.probeBegan.Store(&began)
		err = s.probe(ctx, lock)
		took := time.Since(began)
		s.lastProbe.Store(int64(took))
		s.probeBegan.Store(nil)
		s.cfg.Probed(took)
		s.measureMachine()
	}

	// The loop has ended because the node is stopping, or because a probe has failed, which stops the node.
	id, dir := s.host.ID(), s.host.Dir()
	if errors.Is(err, fs.ErrNotExist) {
		s.cfg.Fail(message.Errorf(message.Unavailable, "the files of node %s in %s were deleted or moved while it was running, so it cannot store changes; put them back, or run `revive %[1]s --wipe`", id, dir))
	} else if err != nil {
		s.cfg.Fail(message.Errorf(message.Unavailable, "the disk of node %s (directory %s) failed: %v; check the disk and run `revive %[1]s`, adding --wipe if the data is damaged", id, dir, err))
	}
}

// probe checks that the node's files are still in place (RESOURCES4), and that the disk completes a write.
func (s *Service) probe(ctx context.Context, lock *os.File) error {
	opened, err1 := lock.Stat()
	current, err2 := os.Stat(lock.Name())
	_, err3 := os.Stat(filepath.Join(s.host.Dir(), "raft"))
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	if !os.SameFile(opened, current) { // the directory was replaced by another
		return fs.ErrNotExist
	}

	// Injected faults and tests can make the probe as slow as the writes of the logs.
	s.awaitSyncDelay(ctx)
	if s.cfg.AwaitDisk != nil {
		s.cfg.AwaitDisk()
	}
	_, err := lock.WriteAt([]byte{'\n'}, 0)
	if err == nil {
		err = lock.Sync()
	}
	// A full disk is no failure: the logs may still have preallocated space.
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return nil
	}
	return err
}

// awaitSyncDelay sleeps for the delay of the injected fault `disk slow`. It sleeps in short steps (coalesce.Beat is 100 ms),
// because the fault may end meanwhile.
func (s *Service) awaitSyncDelay(ctx context.Context) {
	began := time.Now()
	for time.Since(began) < s.cfg.SyncDelay() {
		left := s.cfg.SyncDelay() - time.Since(began)
		if !wait.Sleep(ctx, min(coalesce.Beat, left)) {
			return
		}
	}
}

// DiskSpace returns the free and the total bytes of the file system that holds dir, or zeros if they are unknown.
func DiskSpace(dir string) (free, total uint64) {
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return 0, 0
	}
	return platform.DiskSpace(&s)
}
