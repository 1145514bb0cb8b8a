package launcher

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/gofrs/flock"

	"dmalloc/message"
)

// A host's root is the directory that contains its nodes' directories. This file has the host agent's side of it: it creates the
// root, locks it, and deletes a temporary one.

const (
	// rootLockTimeout is how long a host agent waits for its predecessor to miss orphanedAfter pings, and to end its nodes.
	rootLockTimeout = 15 * time.Second
	rootLockPoll    = 10 * time.Millisecond

	temporaryPattern = "dmalloc-*"      // of the names of temporary roots
	temporaryLock    = "temporary.lock" // only a temporary root has this file; its time of modification is that of the last use
	// abandonedAfter is how long an unused temporary root is kept for a launcher that has lost its connection.
	abandonedAfter = 7 * 24 * time.Hour
)

// openRoot creates or reuses the root, and locks it. The lock keeps a second host agent out until the first one's nodes have
// exited, even if their launcher was just killed.
func (h *hostAgent) openRoot(req agentRequest) (agentReport, error) {
	root, lockPath, err := makeRoot(req)
	if err != nil {
		return agentReport{}, err
	}

	// Check before waiting for the lock too, so that a host agent never gives way to one of another cluster.
	if err := checkSameCluster(root, req.Cluster, req.Host, req.Fresh); err != nil {
		return agentReport{}, err
	}
	lock, err := lockRoot(lockPath)
	if err != nil {
		return agentReport{}, message.Errorf(message.InvalidArgument, "cannot use %s: %v", root, err)
	}
	err = checkSameCluster(root, req.Cluster, req.Host, req.Fresh)
	if err == nil && req.Fresh { // a restore is starting, and an earlier one may have left files
		err = moveUnfinished(root)
	}
	if err != nil {
		_ = lock.Unlock()
		return agentReport{}, err
	}

	h.root = root
	h.temp = req.Temp
	h.remote = req.Remote
	h.lock = lock
	h.stateCopy = req.Copy
	if req.Remote {
		h.startPinging()
	}
	if req.Temp {
		return agentReport{Dir: root}, nil
	}
	// Warn if a persistent cluster's directory is on a file system in memory, and list the nodes that have files there.
	return agentReport{Dir: root, Warning: VolatileWarning(root), Stored: storedNodes(root)}, nil
}

// makeRoot returns the root that req asks for, and its lock file. It creates the root if necessary.
func makeRoot(req agentRequest) (root, lockPath string, err error) {
	root = req.Dir
	if !req.Temp {
		if err := os.MkdirAll(root, 0o700); err != nil {
			return "", "", message.Errorf(message.InvalidArgument, "cannot use %s: %v; choose a writable directory", root, err)
		}
		return root, filepath.Join(root, "warden-"+req.Host+".lock"), nil // named after the host, because hosts may share a file system
	}

	// A reboot may have deleted an earlier temporary root, and any user may have taken its name since.
	if !isOwnDirectory(root) {
		removeAbandonedRoots()
		if root, err = os.MkdirTemp("", temporaryPattern); err != nil {
			return "", "", message.Errorf(message.InvalidArgument, "cannot create a temporary directory: %v; set TMPDIR or use --data", err)
		}
	}
	return root, filepath.Join(root, temporaryLock), nil
}

// isOwnDirectory reports whether path is a directory of this user, and not a link to one.
func isOwnDirectory(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.IsDir() && int(info.Sys().(*syscall.Stat_t).Uid) == os.Geteuid()
}

// removeAbandonedRoots deletes this user's temporary roots to which no launcher has returned. It ignores errors, because the next
// temporary cluster tries again.
func removeAbandonedRoots() {
	roots, _ := filepath.Glob(filepath.Join(os.TempDir(), temporaryPattern))
	for _, root := range roots {
		lock := flock.New(filepath.Join(root, temporaryLock))
		info, err := os.Lstat(lock.Path())
		if err != nil || time.Since(info.ModTime()) < abandonedAfter || !isOwnDirectory(root) {
			continue
		}
		if unused, _ := lock.TryLock(); unused {
			_ = os.RemoveAll(root)
			_ = lock.Unlock()
		}
	}
}

// lockRoot locks a root's lock file. If that is taken, it waits, and meanwhile holds a second lock, which tells the holder of the
// first that it has a successor. The kernel releases a lock with its process, so a successor that has died is not taken for one.
func lockRoot(path string) (*flock.Flock, error) {
	lock := flock.New(path)
	if locked, err := lock.TryLock(); locked || err != nil {
		return lock, err
	}

	ctx, cancel := context.WithTimeout(context.Background(), rootLockTimeout)
	defer cancel()
	waiting := flock.New(successorLock(path))
	defer waiting.Close()
	_, err := waiting.TryLockContext(ctx, rootLockPoll)
	if err == nil {
		_, err = lock.TryLockContext(ctx, rootLockPoll)
	}
	if errors.Is(err, context.DeadlineExceeded) {
		err = errors.New("it is still in use by the nodes of another launcher; stop that launcher first")
	}
	return lock, err
}

// successorLock returns the file that a host agent locks while it waits for the lock file at path.
func successorLock(path string) string { return strings.TrimSuffix(path, ".lock") + "+next.lock" }

// hasSuccessor reports whether another host agent is waiting for the root.
func (h *hostAgent) hasSuccessor() bool {
	waiting := flock.New(successorLock(h.lock.Path()), flock.SetFlag(os.O_RDONLY))
	defer waiting.Close()
	free, err := waiting.TryRLock()
	return !free && err == nil
}

// releaseRoot releases the lock. It first deletes a temporary root, if its cluster has ended.
func (h *hostAgent) releaseRoot(clusterEnded bool) (err error) {
	if h.lock == nil {
		return nil
	}
	switch {
	case h.temp && clusterEnded:
		if err = os.RemoveAll(h.root); err != nil {
			err = fmt.Errorf("remove the temporary directory: %w", err)
		}
	case h.temp:
		err = os.Chtimes(h.lock.Path(), time.Time{}, time.Now()) // abandonedAfter counts from now
	}
	err = errors.Join(err, h.lock.Unlock())
	h.lock = nil
	return err
}
