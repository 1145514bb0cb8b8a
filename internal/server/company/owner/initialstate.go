package owner

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/lni/dragonboat/v4"
	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/integrity"
	"dmalloc/internal/server/company/owner/catchup"
	"dmalloc/internal/sys/atomicfile"
	"dmalloc/message"
)

// A recovery or a restore starts a new generation of a company, with a new Raft log. The first replica of that generation, its
// founder, does not start empty but from an initial state. In a recovery, that is the state of a surviving replica. It is kept
// in a file next to the log, and goes through these steps:
//
//	Write      saves the surviving replica's state, including the unapplied tail of its log. It writes a temporary file, and
//	           renames it once it is complete and synced.
//	Drop       deletes the survivor and its log. The file is now the only copy.
//	Start      loads the file as the founder's state, and the new log continues from there. Every start does so until Seal.
//	           (A company that is restored from a snapshot of the heap reads its state from there: Assignment.OpenInitialState.)
//	Seal       takes a Raft snapshot and compacts the start of the log. Only then may other replicas join, because one
//	           that replayed the log from its first entry would miss the initial state.
//
// Package node drives the steps. This file has WriteInitialState, loadInitialState for Start, and Seal. File names and error
// texts call the initial state a seed.
//
// After a crash, the node resumes from the previous step. That is safe because a file with its final name is complete, and
// because loading the initial state again before a snapshot yields the same state.

// initialStateSource is a Machine from whose state a new log can start.
type initialStateSource interface {
	InitialState() io.WriterTo // the state, marked as preceding the first entry; must be called exclusively
}

// InitialStatePath returns the path of a replica's initial state file in a data directory.
func InitialStatePath(dir string, id message.CompanyID, replica uint64) string {
	return filepath.Join(dir, fmt.Sprintf("seed-%s-%d", id, replica))
}

func (h *Host) initialStatePath(id message.CompanyID, replica uint64) string {
	return InitialStatePath(h.cfg.Dir, id, replica)
}

// HasInitialState reports whether a replica has a file with an initial state.
func (h *Host) HasInitialState(id message.CompanyID, replica uint64) bool {
	_, err := h.disk.fs.Stat(h.initialStatePath(id, replica))
	return err == nil
}

// RemoveInitialState deletes a replica's initial state, if there is one.
func (h *Host) RemoveInitialState(id message.CompanyID, replica uint64) error {
	return h.disk.run(func() error {
		path := h.initialStatePath(id, replica)
		for _, name := range []string{path + ".tmp", path} {
			if err := h.disk.fs.RemoveAll(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
		return nil
	})
}

// WriteInitialState saves the state of the company's running replica as the initial state of another replica. The running replica
// applies no more entries afterward.
func (h *Host) WriteInitialState(id message.CompanyID, replica uint64) error {
	r := h.Replica(id)
	if r == nil {
		return message.Errorf(message.Internal, "this node has no replica of company %s to start a new generation from", id)
	}
	return h.disk.run(func() error {
		state, err := r.machine.retire(r.unappliedEntries) // also applies the rest of the log
		if err != nil {
			return err
		}
		defer releaseSnapshot(state)
		defer h.meter.KeepBusy()() // the node counts as busy until this function returns
		return h.saveInitialState(r.machine, h.initialStatePath(id, replica), state)
	})
}

const initialStateBufferSize = 1 << 20

// saveInitialState writes a snapshot of c's state to a file, atomically and durably.
func (h *Host) saveInitialState(c *machine, path string, state io.WriterTo) error {
	f, err := h.disk.fs.Create(path + ".tmp")
	if err != nil {
		return fmt.Errorf("write the seed file: %w", err)
	}

	write := func(w io.Writer) error {
		counted := &catchup.Stream{W: w, Meter: h.meter, Stage: catchup.Saving, Company: c.id}
		out := bufio.NewWriterSize(counted, initialStateBufferSize)
		if err := c.writeSnapshot(state, out); err != nil {
			return err
		}
		return out.Flush()
	}
	options := atomicfile.Options{Rename: h.disk.fs.Rename, SyncDir: h.syncDir}
	if err := atomicfile.Replace(path, path+".tmp", f, options, write); err != nil {
		return fmt.Errorf("write the seed file: %w", err)
	}
	return nil
}

func (h *Host) syncDir(dir string) error {
	d, err := h.disk.fs.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// loadInitialState loads a replica's initial state into state.
func (h *Host) loadInitialState(assignment Assignment, state Machine) error {
	path := h.initialStatePath(assignment.Company, assignment.Replica)
	open := func() (io.ReadCloser, error) { return h.disk.fs.Open(path) }
	source := path
	advice := "restore the file from a backup, because no other node has it"
	restoring := assignment.OpenInitialState != nil
	if restoring {
		open = assignment.OpenInitialState
		source = "a snapshot"
		advice = "if the other owners fail too, stop the applications and restore another snapshot, " +
			"such as the undo snapshot in `snap ls`"
	}

	return h.disk.run(func() (err error) {
		defer integrity.Catch(&err) // the start fails, and the next attempt has a new state
		defer h.meter.KeepBusy()()
		var install func()
		f, err := open()
		if err == nil {
			counted := &catchup.Stream{R: f, Meter: h.meter, Stage: catchup.Loading, Company: assignment.Company}
			install, err = state.Load(bufio.NewReaderSize(counted, initialStateBufferSize))
			err = errors.Join(err, f.Close())
		}
		if err != nil {
			text := fmt.Sprintf("company %s must start from %s, which cannot be read: %v; %s", assignment.Company, source, err, advice)
			return &message.Error{Code: message.Corrupt, Text: text}
		}
		install()

		// The state may be older than what clients have seen, so Renew gives all keys new versions.
		if heap, ok := state.(*Heap); ok {
			if err := heap.KeepLocks(assignment.Locks); err != nil {
				return err
			}
			heap.Renew(FirstIndex(assignment.Generation))
			heap.renewed = true
			if restoring {
				return heap.SetReceiptTree(assignment.Tree)
			}
			// A recovery may have lost recent replies, so the company must not assume that it knows every earlier request. A
			// restore does not need this, because it rolls back every company.
			heap.NoteLostReplies()
		}
		return nil
	})
}

// noteSnapshot records that the state includes a Raft snapshot.
func (c *machine) noteSnapshot(index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.snapshotted = max(c.snapshotted, index)
}

// retire applies the tail of the log, stops the machine from applying further entries, and returns its state for a new log. The
// function tail returns the first index of the log, and the entries after the given index.
//
// It fails if there is a gap between the state and the log. That happens while Raft loads a snapshot in the background, after a
// start or after receiving one from the leader. The state is then old or empty, and must not become the only copy.
func (c *machine) retire(tail func(applied uint64) (first uint64, entries []pb.Entry)) (io.WriterTo, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.withdrawn() || c.replaying() {
		return nil, c.errWithdrawn()
	}
	s, ok := c.state.(initialStateSource)
	if !ok {
		return nil, message.Errorf(message.Unsupported, "company %s cannot start a new generation", c.id)
	}

	// Raft's own entries never reach the state, so a snapshot that ends with some has a higher index than c.applied.
	applied := max(c.applied.Load(), c.snapshotted)
	first, entries := tail(applied)
	if first > applied+1 {
		return nil, message.Errorf(message.Busy,
			"company %s is loading a Raft snapshot (its state is at entry %d, and its log starts at %d); try again",
			c.id, applied, first)
	}

	// Skip the entries that are applied already, and Raft's own. If an earlier call has retired the machine, skip all, because
	// that call has applied them.
	entries = slices.DeleteFunc(entries, func(e pb.Entry) bool {
		return c.retired || e.Index <= applied || len(command(e)) == 0
	})
	batches := make([]*message.Batch, len(entries))
	for i, e := range entries { // decode all first, so that a refusal leaves the state unchanged
		var err error
		batches[i], err = readEntry(new(message.BatchReader), command(e))
		if err != nil {
			return nil, c.cannotApply(entryName(e.Index), err)
		}
	}

	var initial io.WriterTo
	err := c.guard(message.FoundByWrite, func() {
		for i, b := range batches {
			c.state.ApplyTo(new(company.Applied), globalIndex(c.generation, entries[i].Index), b)
		}
		c.retired = true
		initial = s.InitialState()
	})
	return initial, err
}

// command returns the proposed command of an entry, or nil if Raft created the entry itself.
func command(e pb.Entry) []byte {
	switch {
	case e.Type == pb.ApplicationEntry:
		return e.Cmd
	case e.Type == pb.EncodedEntry && len(e.Cmd) > 0 && e.Cmd[0] == 0: // header: version 0, no compression, no session
		return e.Cmd[1:]
	}
	return nil
}

const tailReadBytes = 64 << 20 // bytes of entries that are read at once

// unappliedEntries returns the first index of the log, and the entries after applied. This replica may not know whether they were
// committed. Some were, and have been acknowledged. The others were never acknowledged, so applying them is as correct as
// dropping them. To lose as little as possible, a read error just ends the result early.
func (r *Replica) unappliedEntries(applied uint64) (first uint64, all []pb.Entry) {
	log, err := r.host.nh.GetLogReader(r.shard())
	if err != nil {
		return 0, nil
	}

	first, last := log.GetRange()
	for next := max(first, applied+1); next <= last; next = all[len(all)-1].Index + 1 {
		some, err := log.Entries(next, last+1, tailReadBytes)
		if err != nil || len(some) == 0 {
			break
		}
		all = append(all, some...)
	}
	return first, all
}

// Seal takes a Raft snapshot that includes the initial state, and waits until the first entry of the log has been compacted. The
// file is then no longer needed, and other replicas may join.
func (r *Replica) Seal(ctx context.Context) error {
	for {
		log, err := r.host.nh.GetLogReader(r.shard())
		if err != nil {
			return fmt.Errorf("read the Raft log of company %s: %w", r.ID, err)
		}
		if first, _ := log.GetRange(); first > 1 && log.Snapshot().Index > 0 { // a snapshot has replaced entry 1
			return nil
		}

		// Raft may refuse because nothing new was applied or another snapshot is in progress. The loop tries again.
		r.snapshot(ctx, dragonboat.SnapshotOption{})
		select {
		case <-time.After(10 * time.Millisecond):
		case <-r.stopped:
			return message.Errorf(message.Unavailable, "this replica of company %s has stopped", r.ID)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
