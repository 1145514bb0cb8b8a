package owner

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/plugin/tan"
	"github.com/lni/dragonboat/v4/raftio"
	pb "github.com/lni/dragonboat/v4/raftpb"
	"github.com/lni/vfs"

	"dmalloc/internal/server/company/owner/tanlog"
)

const (
	// tanFileSize is the size at which tan starts a new log file. It has no setting for it.
	tanFileSize = 64 << 20
	// recordBuffer is the largest record that tan encodes without an allocation. Each replica gets 16 such buffers.
	recordBuffer = 8 << 10
	// firstWorker is the worker ID for all calls to a replica's tan instance, which therefore uses only one of those buffers.
	firstWorker = 1
)

// rotatingLog adds log rotation to tan, Dragonboat's log engine. tan frees disk space only by deleting whole files, and fills
// each file to 64 MiB, however small the state is. But it also starts a new file whenever it is opened. So each replica has a
// tan instance of its own, which is closed and opened again when a snapshot is recorded. The files are then the same as after a
// clean restart, so crash recovery needs nothing new.
//
//	                 snapshot 1       snapshot 2
//	000002.log  ▇▇▇▇▇▇▇▇▇▇┊                ┊           deleted after snapshot 2
//	000003.log            ┊▇▇▇▇▇▇▇▇▇▇▇▇▒▒▒▒┊           ▒: entries that snapshot 2 keeps for followers
//	000005.log                             ┊▇▇▇▇▇▇
type rotatingLog struct {
	// The embedded instance holds the directory's lock and the bootstrap records, and opens no log.
	raftio.ILogDB
	create func(vfs.FS) (raftio.ILogDB, error) // creates a tan instance on a file system
	fs     vfs.FS                              // the file system that Dragonboat has configured
	dir    string                              // of tan's files, in fs
	costly func() bool                         // reports that the disk is too slow for a rotation; may be nil

	mu        sync.Mutex // guards the fields below
	replicas  map[replicaKey]*replicaLog
	abandoned map[replicaKey]bool // the logs that are damaged, and must be deleted without being opened
	closed    bool
}

// replicaLog is the log of one replica.
type replicaLog struct {
	mu     sync.Mutex    // guards the fields below, and is held during each call to db
	db     raftio.ILogDB // the replica's tan instance; nil while it is not open
	closed bool          // db must not be opened again

	// rotate needs these two. replicaFS.Create resets them whenever tan starts a file.
	file  vfs.File // the newest log file
	first uint64   // lowest index that was appended to file, or 0 if it has no entries

	// RemoveEntriesTo needs these three. tan never deletes the file with the last entry or the latest Raft state, so to free the
	// previous file, both must be saved again in the new one.
	last  uint64   // index of the last entry that this process appended
	state pb.State // the last Raft state (term, vote and commit index) that this process saved
	// lastIsSpare says that RemoveEntriesTo may save the last entry again. That is so if the entry is in the previous file, and is
	// not the only entry there. rotate sets the flag, and the next append clears it.
	lastIsSpare bool
}

// newRotatingLog takes the arguments of Dragonboat's LogDBFactory.Create, and passes them on to each tan instance.
func newRotatingLog(
	cfg config.NodeHostConfig,
	callback config.LogDBCallback,
	dirs, low []string,
) (*rotatingLog, error) {
	cfg.Expert.LogDB.KVWriteBufferSize = recordBuffer
	db, err := tan.Factory.Create(cfg, callback, dirs, low)
	if err != nil {
		return nil, err
	}

	create := func(fs vfs.FS) (raftio.ILogDB, error) {
		own := cfg
		own.Expert.FS = fs
		return tan.Factory.Create(own, callback, dirs, low)
	}
	return &rotatingLog{
		ILogDB:    db,
		create:    create,
		dir:       filepath.Join(dirs[0], "tandb"),
		fs:        cfg.Expert.FS,
		replicas:  map[replicaKey]*replicaLog{},
		abandoned: map[replicaKey]bool{},
	}, nil
}

// replicaFS is the file system of one replica's tan instance.
type replicaFS struct {
	vfs.FS
	log *replicaLog
}

// Lock does nothing, because the process already holds the lock, and closing a second descriptor would release it.
func (replicaFS) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }

// List hides the bootstrap records, in which Dragonboat stores each replica's initial members. A new tan instance would delete
// the unfinished ones, although another replica may still be writing one.
func (f replicaFS) List(dir string) ([]string, error) {
	if filepath.Base(dir) == "bootstrap" {
		return nil, nil
	}
	return f.FS.List(dir)
}

// Create notices each new log file, including those that tan starts by itself.
func (f replicaFS) Create(path string) (vfs.File, error) {
	file, err := f.FS.Create(path)
	if isLog(path) {
		f.log.file, f.log.first = file, 0
	}
	return file, err
}

// with calls f with a replica's log locked and open.
func (l *rotatingLog) with(shard, replica uint64, f func(*replicaLog) error) error {
	key := replicaKey{shard, replica}
	l.mu.Lock()
	r := l.replicas[key]
	if r == nil {
		r = &replicaLog{closed: l.closed}
		l.replicas[key] = r
	}
	l.mu.Unlock()

	r.mu.Lock()
	defer r.mu.Unlock()
	if err := l.open(r); err != nil {
		return err
	}
	return f(r)
}

// open creates a replica's tan instance, unless it has one. r.mu is held.
func (l *rotatingLog) open(r *replicaLog) (err error) {
	switch {
	case r.closed:
		return os.ErrClosed
	case r.db != nil:
		return nil
	}
	db, err := l.create(replicaFS{l.fs, r})
	if err == nil {
		r.db = db
	}
	return err
}

// rotate makes the next record start a new file. It does nothing if the newest file has no entries, because tan would never
// delete such a file. r.mu is held.
func (l *rotatingLog) rotate(r *replicaLog) error {
	if r.first == 0 {
		return nil
	}
	// tan does not sync the file when it closes it, although the file's index may refer to a Raft state that was never synced.
	if err := r.file.Sync(); err != nil {
		return err
	}

	db := r.db
	r.lastIsSpare = r.first < r.last // the closed file has more than one entry
	r.db = nil
	r.first = 0
	if err := db.Close(); err != nil {
		r.closed = true // the file may lack records, so nothing may follow it
		return err
	}
	return l.open(r)
}

// save saves one update, and notes which entries the newest file then holds. update is a slice of length 1, as tan takes it.
func (r *replicaLog) save(update []pb.Update) error {
	if err := r.db.SaveRaftState(update, firstWorker); err != nil {
		return err
	}

	u := &update[0]
	if !pb.IsEmptyState(u.State) {
		r.state = u.State
	}
	if n := len(u.EntriesToSave); n > 0 {
		if first := u.EntriesToSave[0].Index; r.first == 0 || first < r.first {
			r.first = first
		}
		r.last = u.EntriesToSave[n-1].Index
		r.lastIsSpare = false
	}
	return nil
}

// SaveRaftState saves the updates that have entries concurrently, as tan does, so that their syncs overlap.
func (l *rotatingLog) SaveRaftState(updates []pb.Update, _ uint64) error {
	if len(updates) == 1 {
		return l.with(updates[0].ShardID, updates[0].ReplicaID, func(r *replicaLog) error { return r.save(updates) })
	}

	errs := make([]error, len(updates))
	var saves sync.WaitGroup
	for i := range updates {
		save := func() { errs[i] = l.SaveRaftState(updates[i:i+1], firstWorker) }
		// The last update with entries runs in this goroutine, as do those without entries.
		overlapsLater := hasEntries(updates[i]) && slices.ContainsFunc(updates[i+1:], hasEntries)
		if overlapsLater {
			saves.Go(save)
		} else {
			save()
		}
	}
	saves.Wait()
	return errors.Join(errs...)
}

func hasEntries(u pb.Update) bool { return len(u.EntriesToSave) > 0 }

// SaveSnapshots records each snapshot at the start of a new file. It skips the rotation in two cases:
//
//   - The state is large. tan's files are then small in comparison, and reopening a long log would delay writes.
//   - The disk is slow. The dozen syncs of a rotation would then delay writes.
func (l *rotatingLog) SaveSnapshots(updates []pb.Update) error {
	for i, u := range updates {
		err := l.with(u.ShardID, u.ReplicaID, func(r *replicaLog) error {
			smallState := u.Snapshot.FileSize < tanFileSize
			if smallState && !l.rotationIsCostly() {
				if err := l.rotate(r); err != nil {
					return err
				}
			}
			return r.db.SaveSnapshots(updates[i : i+1])
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (l *rotatingLog) rotationIsCostly() bool { return l.costly != nil && l.costly() }

// RemoveEntriesTo compacts the log. tan never deletes the file with the last entry or the latest Raft state. So if the whole
// log is compacted, both are first saved again, unchanged, in the new file.
func (l *rotatingLog) RemoveEntriesTo(shard, replica, index uint64) error {
	return l.with(shard, replica, func(r *replicaLog) error {
		if r.lastIsSpare && index == r.last { // the whole log is being compacted
			last, _, err := r.db.IterateEntries(nil, 0, shard, replica, index, index+1, 0) // reads only the last entry
			if err == nil {
				err = r.save([]pb.Update{{ShardID: shard, ReplicaID: replica, State: r.state, EntriesToSave: last}})
			}
			if err != nil {
				return err
			}
		}
		return r.db.RemoveEntriesTo(shard, replica, index)
	})
}

// RemoveNodeData rotates first, because tan deletes all files but the newest.
func (l *rotatingLog) RemoveNodeData(shard, replica uint64) error {
	if l.isAbandoned(shard, replica) {
		return l.removeFiles(shard, replica)
	}
	return l.with(shard, replica, func(r *replicaLog) error {
		if err := l.rotate(r); err != nil {
			return err
		}
		r.lastIsSpare = false
		return r.db.RemoveNodeData(shard, replica)
	})
}

func (l *rotatingLog) ImportSnapshot(s pb.Snapshot, replica uint64) error {
	return l.with(s.ShardID, replica, func(r *replicaLog) error {
		r.lastIsSpare = false
		return r.db.ImportSnapshot(s, replica)
	})
}

func (l *rotatingLog) IterateEntries(
	ents []pb.Entry,
	size, shard, replica, low, high, maxSize uint64,
) ([]pb.Entry, uint64, error) {
	err := l.with(shard, replica, func(r *replicaLog) (err error) {
		ents, size, err = r.db.IterateEntries(ents, size, shard, replica, low, high, maxSize)
		return err
	})
	return ents, size, err
}

func (l *rotatingLog) ReadRaftState(shard, replica, lastIndex uint64) (state raftio.RaftState, err error) {
	err = l.with(shard, replica, func(r *replicaLog) (err error) {
		state, err = r.db.ReadRaftState(shard, replica, lastIndex)
		return err
	})
	return state, err
}

func (l *rotatingLog) GetSnapshot(shard, replica uint64) (s pb.Snapshot, err error) {
	err = l.with(shard, replica, func(r *replicaLog) (err error) {
		s, err = r.db.GetSnapshot(shard, replica)
		return err
	})
	return s, err
}

func (l *rotatingLog) Close() (err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	for _, r := range l.replicas {
		r.mu.Lock()
		if r.db != nil {
			err = errors.Join(err, r.db.Close())
		}
		r.db = nil
		r.closed = true
		r.mu.Unlock()
	}
	return errors.Join(err, l.ILogDB.Close())
}

// Dragonboat blocks all replicas of a node while it starts or removes one. The next two methods do most of that work beforehand,
// because it takes a dozen syncs.

// prepareStart saves a new replica's bootstrap record as Dragonboat would, and opens its log. A new replica either joins a
// running group, or founds one with the given members.
func (l *rotatingLog) prepareStart(shard, replica uint64, join bool, members map[uint64]string) error {
	_, err := l.GetBootstrapInfo(shard, replica)
	isNew := errors.Is(err, raftio.ErrNoBootstrapInfo)
	if isNew && (join || len(members) > 0) {
		err = l.SaveBootstrapInfo(shard, replica, pb.NewBootstrapInfo(join, pb.ConcurrentStateMachine, members))
	}
	if err == nil {
		_, err = l.GetSnapshot(shard, replica) // tan opens its files at the first call
	}
	return err
}

// prepareRemoval does the rotation for RemoveNodeData.
func (l *rotatingLog) prepareRemoval(shard, replica uint64) error {
	if l.isAbandoned(shard, replica) {
		return nil
	}
	err := l.with(shard, replica, l.rotate)
	if err == nil {
		_, err = l.GetSnapshot(shard, replica) // makes the new tan instance open its files
	}
	return err
}

// abandon closes a damaged log for good. tan opens a log in order to delete it, which would fail.
func (l *rotatingLog) abandon(shard, replica uint64) {
	_ = l.with(shard, replica, func(r *replicaLog) error { // nothing depends on the files any more
		db := r.db
		r.db = nil
		r.closed = true
		return db.Close()
	})

	l.mu.Lock()
	defer l.mu.Unlock()
	l.abandoned[replicaKey{shard, replica}] = true
}

func (l *rotatingLog) isAbandoned(shard, replica uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.abandoned[replicaKey{shard, replica}]
}

// removeFiles durably deletes an abandoned log, and its bootstrap record.
func (l *rotatingLog) removeFiles(shard, replica uint64) error {
	for _, name := range []string{tanlog.Dir(shard, replica), tanlog.BootstrapFile(shard, replica)} {
		path := filepath.Join(l.dir, name)
		if err := l.fs.RemoveAll(path); err != nil {
			return err
		}
		parent, err := l.fs.OpenDir(filepath.Dir(path))
		if err != nil {
			return err
		}
		if err := errors.Join(parent.Sync(), parent.Close()); err != nil {
			return err
		}
	}
	return nil
}
