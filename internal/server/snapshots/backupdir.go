package snapshots

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/gofrs/flock"

	"dmalloc/internal/sys/atomicfile"
	"dmalloc/message"
)

// backupDir is the directory into which a node writes scheduled snapshots. Other nodes, other clusters and the user may have
// files there too.
type backupDir struct {
	path    string
	cluster string
	node    message.NodeID
}

const (
	backupTime = "20060102T150405.000Z" // in UTC, so that names sort by time

	lockTimeout = time.Minute // how long to wait for another node that holds the lock but has stopped writing
	lockPoll    = 50 * time.Millisecond
	abandonedAt = 24 * time.Hour // the age at which another node's temporary file is a leftover
)

// backupName matches the result of backupDir.name. Its groups are the time and the cluster.
var backupName = regexp.MustCompile(`^dmalloc-(\d{8}T\d{6}\.\d{3}Z)-(.*)-[0-9a-f]{8}\.snap$`)

// name returns the name of a snapshot's file, which is the same on all nodes.
func (b backupDir) name(s message.Snapshot) string {
	taken := time.UnixMilli(s.TakenMS).UTC().Format(backupTime)
	return fmt.Sprintf("dmalloc-%s-%s-%.8s.snap", taken, b.cluster, s.ID)
}

// tempPrefix begins the names of the files that this cluster's nodes are still writing.
func (b backupDir) tempPrefix() string { return ".dmalloc-" + b.cluster + "-node" }

// backupFile is a complete file of this cluster's schedule.
type backupFile struct {
	name    string
	takenMS int64
}

// list returns this cluster's complete files, oldest first, and the temporary files that its nodes have abandoned.
func (b backupDir) list() (files []backupFile, abandoned []string, err error) {
	entries, err := os.ReadDir(b.path) // sorted by name
	for _, e := range entries {
		if !e.Type().IsRegular() {
			continue
		}
		if m := backupName.FindStringSubmatch(e.Name()); m != nil && m[2] == b.cluster {
			if taken, err := time.Parse(backupTime, m[1]); err == nil {
				files = append(files, backupFile{e.Name(), taken.UnixMilli()})
			}
		} else if strings.HasPrefix(e.Name(), b.tempPrefix()) && strings.HasSuffix(e.Name(), ".tmp") {
			if info, err := e.Info(); err == nil && time.Since(info.ModTime()) > abandonedAt {
				abandoned = append(abandoned, e.Name())
			}
		}
	}
	return files, abandoned, err
}

// store makes sure that a file is durably in the directory. It calls write for the contents, unless the file is already there.
func (b backupDir) store(ctx context.Context, name string, write func(io.Writer) error) error {
	if err := makeDurableDir(b.path); err != nil {
		return err
	}

	// The lock is only an optimization: it keeps nodes that share the directory from all writing the same file. Its holder may
	// be paused, and the file system may have no locks, so a node that cannot get the lock continues without it.
	lock := flock.New(b.path, flock.SetFlag(os.O_RDONLY))
	defer lock.Close()
	b.waitForLock(ctx, lock)

	final := filepath.Join(b.path, name)
	if info, err := os.Lstat(final); err != nil || !info.Mode().IsRegular() {
		if err := b.writeAtomically(final, write); err != nil {
			return err
		}
	}
	// Sync even if the file was there, because its writer may not have synced the directory yet.
	return syncDir(b.path)
}

// waitForLock tries to take the lock for as long as its holder makes progress, which the size of the temporary files shows.
func (b backupDir) waitForLock(ctx context.Context, lock *flock.Flock) {
	size := b.tempBytes()
	for {
		waiting, cancel := context.WithTimeout(ctx, lockTimeout)
		_, err := lock.TryLockContext(waiting, lockPoll)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) {
			return // this node has the lock, or cannot get it at all; store continues in both cases
		}

		before := size
		size = b.tempBytes()
		if size == before {
			return
		}
	}
}

// tempBytes returns the size of the files that this cluster's nodes are writing.
func (b backupDir) tempBytes() (sum int64) {
	entries, _ := os.ReadDir(b.path) // writing reports the error
	for _, e := range entries {
		if info, err := e.Info(); err == nil && strings.HasPrefix(e.Name(), b.tempPrefix()) {
			sum += info.Size()
		}
	}
	return sum
}

// writeAtomically writes this node's temporary file, and renames it to final when it is complete.
func (b backupDir) writeAtomically(final string, write func(io.Writer) error) error {
	temp := filepath.Join(b.path, b.tempPrefix()+b.node.String()+".tmp")
	_ = os.Remove(temp) // a crash may have left it; if this fails, O_EXCL reports that, and does not follow a link
	f, err := os.OpenFile(temp, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	return atomicfile.Replace(final, temp, f, atomicfile.Options{Remove: os.Remove}, write)
}

// prune removes this cluster's old files, so that the complete file newest and the keep-1 files before it remain. It also
// removes abandoned temporary files. It ignores files with a later time than newest, which a faster node has written, or which
// come from a wrong clock (SNAPSHOTS4).
func (b backupDir) prune(newest string, keep int) error {
	files, remove, err := b.list()
	if err != nil {
		return err
	}

	// The files are sorted by time, so at+1 of them are no newer than newest. If newest is absent, at is -1 and all files stay.
	at := slices.IndexFunc(files, func(f backupFile) bool { return f.name == newest })
	for _, f := range files[:max(at+1-keep, 0)] {
		remove = append(remove, f.name)
	}
	for _, name := range remove {
		removeErr := os.Remove(filepath.Join(b.path, name))
		if err == nil && !errors.Is(removeErr, fs.ErrNotExist) {
			err = removeErr
		}
	}
	return err
}

// makeDurableDir creates a private directory and its parents, unless it exists.
func makeDurableDir(path string) error {
	path = filepath.Clean(path)
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := makeDurableDir(filepath.Dir(path)); err != nil {
		return err
	}
	if err := os.Mkdir(path, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return syncDir(filepath.Dir(path))
}

// syncDir syncs a directory. It ignores the errors with which some network file systems refuse to do that.
func syncDir(path string) error {
	return atomicfile.SyncDir(path, syscall.EINVAL, errors.ErrUnsupported)
}

// sameDisk reports whether two paths are on one file system.
func sameDisk(a, b string) bool {
	var x, y syscall.Stat_t
	return syscall.Stat(a, &x) == nil && syscall.Stat(b, &y) == nil && x.Dev == y.Dev
}
