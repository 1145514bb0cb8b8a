package owner

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/core/company"
	"dmalloc/internal/server/company/logfile"
	"dmalloc/internal/server/company/owner/tanlog"
	"dmalloc/message"
)

// This file reads a replica's state from the files of a stopped node, for a salvage. The state is the newest intact Raft
// snapshot, plus the log entries that follow it without a gap.
//
// The log files are a sequence of records, each of which is a pb.Update with a run of entries. Files are only appended to. When a
// new leader overwrites entries, a later record simply has the same indexes again. With a snapshot at index 4, for example:
//
//	record 1   entries 3 4 5 6 7   only 5 and 6 count: the snapshot covers 3 and 4, and record 2 overwrites 7
//	record 2   entries 7 8         both count
//
// So the files are read twice. Stored.scan finds out which entries of each record count, and notes them as spans. Stored.Load
// then applies exactly those.

// Stored is a replica in the data directory of a stopped node. It is read without Dragonboat, which writes to what it opens.
type Stored struct {
	Cluster    string
	Company    message.CompanyID
	Generation uint64
	Replica    uint64
	// Term and Index identify the last entry that Load applies, whether or not it is known to be committed. Term is 0 if only a
	// snapshot is left. Neither includes the generation.
	Term, Index uint64
	// Damage is why the replica may have had later entries, or nil.
	Damage error

	snapshot tanlog.SnapshotFile // the newest intact one; its Index is 0 if there is none
	patches  tanlog.Patches      // the writes in the journal, which may not have reached the log files
	logs     []string            // the paths of the log files, oldest first
	spans    []span              // the entries after the snapshot, in order
}

// span says which entries of a log record are still part of the log. A later leader may have overwritten the others.
type span struct {
	log, record int    // the file's index in Stored.logs, and the record's number in that file
	first, last uint64 // the Raft indexes of the entries that count, inclusive
}

// ReadStored finds the replicas in a data directory, and how far each can be read. It modifies nothing. hasJournal says that the
// directory must have a journal.
func ReadStored(dir string, hasJournal bool) (all []*Stored) {
	patches, journalDamage := readJournal(dir, hasJournal)
	for _, f := range tanlog.List(filepath.Join(dir, raftDir)) {
		s := &Stored{Cluster: fmt.Sprintf("%016x", f.Deployment), Replica: f.Replica, patches: patches}
		s.Company, s.Generation = splitShard(f.Shard)

		// Use the newest snapshot that is intact. The list has the newest first.
		var snapshotDamage, logDamage error
		for _, file := range f.Snapshots {
			err := file.Check()
			if err == nil {
				s.snapshot = file
				break
			}
			snapshotDamage = cmp.Or(snapshotDamage, err)
		}

		s.logs, logDamage = f.Logs(patches)
		// scan reads the logs, and so determines s.Term and s.Index. It runs even after other damage, of which the first is kept.
		s.Damage = cmp.Or(snapshotDamage, s.scan(), logDamage, journalDamage)
		all = append(all, s)
	}
	return all
}

// readJournal returns the writes in a directory's journal, up to any damage.
func readJournal(dir string, required bool) (tanlog.Patches, error) {
	path := filepath.Join(dir, journalFile)
	patches := tanlog.Patches{}
	if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) && !required {
		return patches, nil
	}

	err := tanlog.ReadIntact(path, nil, isJournalRecord, func(record []byte) error {
		pieces, err := logfile.Pieces(record)
		for _, p := range pieces {
			patches.Add(filepath.Join(dir, p.Name), p.At, p.Bytes)
		}
		return err
	})
	return patches, cmp.Or(err, logfile.CheckLength(path))
}

// readLog calls each for the records of the file s.logs[log], up to any damage. It numbers them from 1.
func (s *Stored) readLog(log int, each func(record int, u *pb.Update) error) error {
	record := 0
	return tanlog.ReadIntact(s.logs[log], s.patches[s.logs[log]], nil, func(data []byte) error {
		var u pb.Update
		if err := u.Unmarshal(data); err != nil {
			return fmt.Errorf("decode a record of %s: %w", s.logs[log], err)
		}
		record++
		return each(record, &u)
	})
}

// scan finds the entries that follow the snapshot without a gap, and records them in s.spans, s.Term and s.Index.
func (s *Stored) scan() (damage error) {
	s.Index = s.snapshot.Index
	scan := logScan{Stored: s, base: s.snapshot.Index}
	for log := range s.logs {
		err := s.readLog(log, func(record int, u *pb.Update) error {
			scan.addSnapshot(&u.Snapshot)
			scan.addEntries(log, record, u.EntriesToSave)
			return nil
		})
		damage = cmp.Or(damage, err)
		// After damage, stop if entries have been found. The lost records may have overwritten them, so later files need not
		// continue them. If none have been found yet, go on, because the snapshot may cover all that was lost.
		if err != nil && s.Index > scan.base {
			break
		}
	}

	if damage == nil && scan.reached > s.Index {
		return fmt.Errorf("the log continues up to entry %d, but entry %d is missing", scan.reached, s.Index+1)
	}
	return damage
}

// logScan is the state of Stored.scan, which updates the spans, Term and Index for one record after another.
type logScan struct {
	*Stored
	base     uint64 // the index of the last entry that the snapshot covers; 0 without a snapshot
	baseTerm uint64 // the term of that entry; 0 until a record shows it
	reached  uint64 // the last index that the records claim; it exceeds Index if there is a gap before it
}

// addSnapshot processes the snapshot in a record, which is empty for most records. Only the record of the snapshot that Load
// starts from affects the result. It supplies the term if no entry follows that snapshot.
func (s *logScan) addSnapshot(snapshot *pb.Snapshot) {
	s.reached = max(s.reached, snapshot.Index)
	if s.base == 0 || snapshot.Index != s.base {
		return
	}

	// If the log had another term at the snapshot's index, the snapshot came from a leader and replaced that log, including the
	// entries that have been found after it.
	conflicts := s.baseTerm != 0 && s.baseTerm != snapshot.Term
	if s.Index == s.base || conflicts { // the first test means that no entry follows the snapshot so far
		s.truncate(s.base)
		s.Term = snapshot.Term
		s.reached = s.base
	}
	s.baseTerm = snapshot.Term
}

// addEntries processes the entries in a record. They overwrite all earlier entries from their first index on.
func (s *logScan) addEntries(log, record int, entries []pb.Entry) {
	if len(entries) == 0 {
		return
	}
	first, last := entries[0], entries[len(entries)-1]
	s.reached = max(last.Index, s.base) // this may lower it, because the record overwrites all later entries
	if first.Index > s.Index+1 {        // a gap: these entries cannot be applied
		return
	}

	// Drop the entries that these overwrite, but none that the snapshot covers. Then add those after the snapshot.
	s.truncate(max(first.Index-1, s.base))
	if first.Index <= s.base && s.base <= last.Index {
		s.baseTerm = entries[s.base-first.Index].Term
	}
	s.Term = s.baseTerm // stands only if none of the entries follows the snapshot
	if last.Index > s.base {
		s.spans = append(s.spans, span{log: log, record: record, first: s.Index + 1, last: last.Index})
		s.Term, s.Index = last.Term, last.Index
	}
}

// truncate removes the entries after index.
func (s *Stored) truncate(index uint64) {
	for len(s.spans) > 0 && s.spans[len(s.spans)-1].first > index {
		s.spans = s.spans[:len(s.spans)-1]
	}
	if n := len(s.spans); n > 0 {
		s.spans[n-1].last = min(s.spans[n-1].last, index)
	}
	s.Index = index
}

// HasSnapshot reports whether Load starts from a Raft snapshot. Otherwise it starts from the state that it is given.
func (s *Stored) HasSnapshot() bool { return s.snapshot.Index > 0 }

// sessionsSize is the size of Dragonboat's empty table of client sessions, which precedes the state in a snapshot.
const sessionsSize = 16

// Load brings state to the replica's last entry, and calls applied after each. As in a recovery, that includes the entries that
// may not be committed: see Replica.unappliedEntries.
func (s *Stored) Load(state Machine, applied func(*message.Batch, *company.Applied)) error {
	if s.HasSnapshot() {
		if err := s.loadSnapshot(state); err != nil {
			return fmt.Errorf("load %s: %w", s.snapshot.Path, err)
		}
	}

	var batches message.BatchReader
	var out company.Applied
	done := errors.New("the file has no more entries to apply") // not a failure: it only ends readLog early
	// Each round reads one log file, and consumes the spans that are in it.
	for spans := s.spans; len(spans) > 0; {
		log := spans[0].log
		err := s.readLog(log, func(record int, u *pb.Update) error {
			if record != spans[0].record {
				return nil
			}
			for _, e := range u.EntriesToSave {
				if e.Index < spans[0].first || e.Index > spans[0].last || len(command(e)) == 0 {
					continue
				}

				b, err := readEntry(&batches, command(e))
				if err != nil {
					return message.Errorf(message.Unsupported,
						"cannot apply %s in %s: %v; use the version of dmalloc that the cluster ran",
						entryName(e.Index), s.logs[log], err)
				}
				state.ApplyTo(&out, globalIndex(s.Generation, e.Index), b)
				for _, cut := range out.Cuts { // release the snapshots that the entry has captured, which nobody will write
					cut.End()
				}
				applied(b, &out)
			}

			spans = spans[1:]
			if len(spans) == 0 || spans[0].log != log {
				return done
			}
			return nil
		})
		if !errors.Is(err, done) {
			return cmp.Or(err, fmt.Errorf("%s changed while it was being read", s.logs[log]))
		}
	}
	return nil
}

func (s *Stored) loadSnapshot(state Machine) error {
	return s.snapshot.Read(func(r io.Reader) error {
		in := bufio.NewReaderSize(r, 1<<20)
		_, _ = in.Discard(sessionsSize) // Load fails if the file is too short
		install, err := state.Load(in)
		if err == nil {
			install()
		}
		return err
	})
}
