package owner

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"dmalloc/internal/server/company/logfile"
	"dmalloc/internal/server/company/owner/tanlog"
	"dmalloc/message"
)

// The Raft logs of a node share a journal (package logfile). One write and sync of that file makes the new records of several logs
// durable. After a crash, some records may therefore exist only in the journal.
const journalFile = "journal"

func isLog(path string) bool { return filepath.Ext(path) == ".log" }

// isJournalRecord reports whether the bytes look like a record of the journal. It is a tanlog.Recognizer.
func isJournalRecord(record []byte) bool {
	pieces, err := logfile.Pieces(record)
	return err == nil && len(pieces) > 0 && isLog(pieces[0].Name)
}

// replayJournal copies the records that only the journal has into the logs, and starts an empty journal. It must run before the
// logs are checked. required means that an earlier run has had a journal, without which acknowledged entries may be missing.
func (s *diskGuard) replayJournal(required bool, maxBytes int) error {
	path := filepath.Join(s.dir, journalFile)
	_, err := os.Stat(path)
	exists := !errors.Is(err, fs.ErrNotExist)
	if exists || required {
		if err := s.copyJournalToLogs(path); err != nil {
			return err
		}
	}

	// Start an empty journal. Its records have the same framing as those of tan's logs.
	j, err := logfile.NewJournal(path, tanlog.AppendRecord, tanlog.FillPattern(), maxBytes)
	if err != nil {
		return s.explain("create", path, err)
	}
	s.journal = j
	s.wrap() // rebuild the file system, so that it uses the journal
	return nil
}

// copyJournalToLogs writes the records of the journal at path into the logs. If the journal is damaged or missing, it returns a
// *tanlog.DamageError.
func (s *diskGuard) copyJournalToLogs(path string) error {
	replay := logfile.Replay{Dir: s.dir, Log: isLog}
	err := logfile.CheckLength(path)
	if err == nil {
		err = tanlog.ReadRecords(path, isJournalRecord, replay.Record)
	}
	closeErr := replay.Close()
	if err == nil {
		err = closeErr
	}

	var explained *message.Error // already has a text for the user, as tanlog's errors for damage do
	var truncated *logfile.LengthError
	switch {
	case errors.As(err, &truncated):
		return &tanlog.DamageError{File: truncated.File, Offset: truncated.Offset, Why: truncated.Why}
	case errors.Is(err, logfile.ErrMismatch):
		return &tanlog.DamageError{File: path, Why: err.Error()}
	case errors.As(err, &explained):
		return err
	case err != nil:
		return s.explain("replay", path, err)
	}
	return nil
}

// commit completes the syncs that Dragonboat has requested for the logs in dirs, or for all logs if dirs is empty.
func (s *diskGuard) commit(dirs ...string) error {
	if s.journal == nil {
		return nil
	}

	err := s.journal.Commit(dirs...)
	if err != nil {
		path := filepath.Join(s.dir, journalFile)
		if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
			path = pathErr.Path
		}
		s.onFailure("sync", path, err)
	}
	return err
}

// closeJournal leaves an empty journal. If that fails, the next start replays it.
func (s *diskGuard) closeJournal() {
	if s.journal != nil && s.failure() == nil {
		_ = s.journal.Close()
	}
}

// Syncs returns the counters of log syncs and journal syncs.
func (h *Host) Syncs() []message.Counter {
	var c logfile.Commits
	if j := h.disk.journal; j != nil {
		c = j.Commits()
	}
	return []message.Counter{
		{Name: "log_syncs", Value: c.Own},
		{Name: "journal_syncs", Value: c.Writes},
		{Name: "journal_syncs_shared", Value: c.Shared},
	}
}
