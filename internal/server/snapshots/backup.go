package snapshots

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"dmalloc/internal/core/backoff"
	"dmalloc/internal/core/cluster/directory"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/platform"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A backup is a scheduled snapshot that is saved as a file. If the schedule names a directory (Schedule.To), every node writes
// each such snapshot into that directory on its own host, and keeps the newest Schedule.Keep files.
//
// The progress is in these fields of s.plan:
//
//	schedule, newest  the schedule and its newest snapshot, which together are the current backupTarget
//	written           the last target that was written
//	backup            whether an attempt is running, and the error and pause after a failed one
//	file              the newest complete file, for the status

const (
	spaceCheckBytes = 4 << 20 // written between two checks of the free space
)

// backupBackoff separates the attempts of a backup. It grows because a failed attempt may have copied most of the snapshot.
var backupBackoff = backoff.Exponential{First: 2 * time.Second, Max: 5 * time.Minute}

// backupTarget is a snapshot that a schedule wants as a file.
type backupTarget struct {
	schedule message.Schedule
	snapshot message.Snapshot
}

// startBackup writes the newest scheduled snapshot as a file, unless this node has already done so. It keeps no queue of missed
// backups, so a node that was down writes only the newest one. The caller holds s.plan.mu.
func (s *Service) startBackup() {
	p := &s.plan
	t := backupTarget{p.schedule, p.newest}
	wanted := t.schedule.To != "" && t.snapshot.ID != ""
	if !wanted || t == p.written || !p.backup.ready() { // not ready: an attempt is running, or the pause after one has not ended
		return
	}
	p.backup.running = s.host.Go(func() { s.runBackup(t) }) // false if the node is stopping
}

// runBackup makes one attempt to write a backup, and records the outcome in the plan.
func (s *Service) runBackup(t backupTarget) {
	ctx := wait.WithStepTimeout(s.host.Context(), scheduledStepTimeout)
	dir := backupDir{
		path:    t.schedule.To,
		cluster: s.host.Directory().Settings.Cluster,
		node:    s.host.ID(),
	}
	begin := time.Now()
	written, err := s.writeBackup(ctx, dir, t)

	// Find the newest complete file, which the status reports. After a failure, look in dir, because the node may have restarted
	// and forgotten its last success.
	newest := backupFile{dir.name(t.snapshot), t.snapshot.TakenMS}
	if err != nil {
		files, _, _ := dir.list() // oldest first; none if dir cannot be read
		newest = backupFile{}
		if len(files) > 0 {
			newest = files[len(files)-1]
		}
	}

	p := &s.plan
	p.mu.Lock()
	defer p.mu.Unlock()
	p.backup.running = false
	obsolete := p.schedule != t.schedule || s.host.Context().Err() != nil
	if obsolete || errors.Is(err, errSuperseded) {
		return // this is no failure, and the next tick starts a backup of the current target
	}
	if newest.name != "" {
		p.file = newest
	}
	if err != nil {
		pause := backupBackoff.Next(p.backup.pause)
		s.fail(&p.backup, "backup failed", err, pause)
		return
	}

	p.written = t
	p.backup = attempts{} // forgets earlier failures
	if written > 0 {      // otherwise the file was already there
		s.host.Log().Info("backup written",
			"snapshot", t.snapshot.ID[:8],
			"file", filepath.Join(dir.path, newest.name),
			"bytes", written,
			"took", time.Since(begin).Round(time.Millisecond))
	}
}

// checkDestination refuses a directory in which writing would succeed, but the backups would not outlast the node.
func checkDestination(dir string) error {
	if directory.CheckBackupPath(dir) != nil || !platform.InPrivateTmp(dir) { // an invalid path is refused elsewhere
		return nil
	}
	return message.Errorf(message.InvalidArgument, "cannot keep backups in %s: systemd deletes it when the node stops (PrivateTmp); choose another directory, such as /var/backups/dmalloc", dir)
}

// handleSchedule checks the destination on this host before it submits SCHEDULE. The other nodes check it at each backup.
func (s *Service) handleSchedule(m *message.Message, reply service.Reply) {
	var schedule message.Schedule
	_ = json.Unmarshal(m.Data, &schedule) // the directory refuses invalid data

	// The check reads files, so it runs as a query, outside the handler. checked receives the query's reply, and submits the
	// original request if the check has passed.
	checked := func(a *message.Message) {
		if a.Status == message.Done {
			s.host.Submit(m, reply)
		} else {
			reply(a)
		}
	}
	service.Query(s.host, m, checked, service.QueryTimeout, func(context.Context) (any, error) {
		return nil, checkDestination(schedule.To)
	})
}

// errSuperseded ends a backup whose snapshot has left the directory's list. It does not count as a failure.
var errSuperseded = errors.New("the snapshot was removed before its backup began")

// writeBackup stores the file and prunes older ones. It returns the number of bytes written, which is 0 if the file was there.
func (s *Service) writeBackup(ctx context.Context, dir backupDir, t backupTarget) (written uint64, err error) {
	if err := checkDestination(dir.path); err != nil {
		return 0, err
	}

	name := dir.name(t.snapshot)
	err = dir.store(ctx, name, func(w io.Writer) error {
		d, err := s.decided(ctx) // a linearizable read of the cluster's directory
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(d.Snapshots, func(x message.Snapshot) bool { return x.ID == t.snapshot.ID }) {
			s.cfg.RefreshDirectory() // so that the next tick has a current target
			return errSuperseded
		}

		if sameDisk(dir.path, s.host.Dir()) {
			w = &reserveGuard{w: w, cfg: &s.cfg}
		}
		f, err := s.host.Heap().SaveSnapshot(ctx, w, t.snapshot.ID, "", nil) // a full file, with no base
		written = f.Bytes
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("cannot write a backup to %s: %w", dir.path, platform.ExplainSandbox(dir.path, cause(err)))
	}

	// Delete the older files, so that Keep of them remain.
	if err := dir.prune(name, t.schedule.Keep); err != nil {
		return written, fmt.Errorf("cannot remove old backups from %s: %w", dir.path, cause(err))
	}
	return written, nil
}

// cause reduces an error of the file system to its reason, without paths or operations. The text is then the same on all nodes
// and at every attempt.
func cause(err error) error {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno
	}
	if full, ok := errors.AsType[reserveError](err); ok {
		return full
	}
	return err
}

// reserveGuard keeps a backup on the node's own disk from taking the space that the log needs.
type reserveGuard struct {
	w         io.Writer
	cfg       *Config
	unchecked int // bytes that may be written before the next check
}

// reserveError says that a backup stopped to protect the log's reserve. Its value is the size of the reserve.
type reserveError uint64

func (e reserveError) Error() string {
	return fmt.Sprintf("the disk is full, apart from the %s reserved for the node's log", message.RoughSize(uint64(e)))
}

func (g *reserveGuard) Write(p []byte) (int, error) {
	g.unchecked -= len(p)
	if g.unchecked < 0 {
		if g.cfg.FreeSpace() < g.cfg.Reserve {
			return 0, reserveError(g.cfg.Reserve)
		}
		g.unchecked = spaceCheckBytes
	}
	return g.w.Write(p)
}
