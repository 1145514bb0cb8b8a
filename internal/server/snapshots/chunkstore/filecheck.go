package chunkstore

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// This file detects that another program has changed or deleted the store's files. For a pack, the store compares the file's
// metadata with a stamp that it took earlier, and makes the pack suspect if they differ. For the index, see tables.go.

// fileStamp changes when a file is written, truncated or replaced. The stamp of a missing file is zero.
type fileStamp struct {
	size     int64
	modified int64 // in nanoseconds
	inode    uint64
}

// stampOf returns the stamp of a file, from the results of its Stat.
func stampOf(info vfs.FileInfo, err error) fileStamp {
	if err != nil {
		return fileStamp{}
	}
	stamp := fileStamp{size: info.Size(), modified: info.ModTime().UnixNano()}
	if sys, ok := info.Sys().(*syscall.Stat_t); ok {
		stamp.inode = sys.Ino
	}
	return stamp
}

// CheckFiles looks for files that another program has changed or deleted, at the cost of one stat for each file. It reads the
// tables of the index that are new or changed. It returns an error if the index is unusable, with the code Corrupt if
// [Store.SetAside] helps.
func (s *Store) CheckFiles() error {
	if err := s.integrity.indexError(); err != nil { // corruption that an earlier read has found
		return err
	}
	if err := s.db.checkFiles(s.cfg.Context, s.countWork); err != nil {
		return err
	}
	return s.checkPacks()
}

// VerifyIndex verifies the checksums of all tables of the index, as they are on the disk. The error has the code Corrupt if one is
// damaged.
func (s *Store) VerifyIndex() error {
	return s.db.verifyTables(s.cfg.Context, s.db.tableFiles(), s.countWork)
}

// countWork is the pace function for verifyTables that never waits. It only reports progress, and ends the verification if the
// store's context has ended.
func (s *Store) countWork(bytes uint64) error {
	s.work.Add(bytes)
	return s.cfg.Context.Err()
}

// checkPacks is the part of CheckFiles that concerns the packs.
func (s *Store) checkPacks() error {
	s.mu.Lock()
	defer s.mu.Unlock()

	// Compare each pack's file with the stamp that it had when this process last opened or wrote it.
	for number, x := range s.packs.all {
		info, err := s.cfg.Files.Stat(s.packs.path(number))
		deleted := errors.Is(err, fs.ErrNotExist)
		if err != nil && !deleted {
			return fmt.Errorf("check the snapshot files: %w", err)
		}
		if stampOf(info, err) == x.stamp {
			continue
		}

		err = s.adoptChangedFile(number, deleted)
		s.integrity.noteChangedFile(number) // makes the pack suspect, even after an error
		if err != nil {
			return fmt.Errorf("check the snapshot files: %w", err)
		}
	}
	return nil
}

// CheckIndex reads the whole index, unless it has done so since Open. The error has the code Corrupt if the index is damaged.
func (s *Store) CheckIndex() error {
	if s.indexRead.Load() {
		return nil
	}

	for _, kind := range []byte{keyEntry, keyLabel} { // Open has read the other kinds
		err := s.scan(kind, func(key, value []byte) error {
			s.work.Add(uint64(len(key) + len(value)))
			return s.cfg.Context.Err()
		})
		if err != nil {
			return err
		}
	}
	s.indexRead.Store(true)
	return nil
}

// adoptChangedFile handles a pack whose file another program has changed or deleted. It opens the file again by its path, so
// that the store sees what a restart would find. It first tries to restore a deleted file. s.mu is held.
func (s *Store) adoptChangedFile(number uint64, deleted bool) error {
	// Stop appending to the pack, because its handle is about to be replaced.
	if err := s.packs.sealIfActive([]uint64{number}); err != nil {
		return err
	}
	if deleted && s.checkFreeSpace() == nil { // the copy must not take the space of the Raft log (CHUNKSTORE4)
		_ = s.packs.undelete(number) // what it fails to write counts as damaged
	}
	return s.packs.reopen(number)
}

// reopen opens a pack's file by its path, and closes the handle that the pack had. The pack must not be active.
func (p *packs) reopen(number uint64) error {
	var stamp fileStamp
	f, err := p.files.Open(p.path(number))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		f = nil
	case err != nil:
		return err
	default:
		stamp = stampOf(f.Stat())
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	x := p.all[number]
	old := x.file
	x.file = f
	x.stamp = stamp
	x.size = uint64(stamp.size)
	if old == nil {
		return nil
	}
	return old.Close()
}

// undelete writes the file of a pack again. The deleted one is readable for as long as it is open, and may have the only copies.
func (p *packs) undelete(number uint64) error {
	x := p.all[number]
	f, err := p.files.Create(p.path(number), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, io.NewSectionReader(x.file, 0, int64(x.size)))
	return errors.Join(err, f.Sync(), f.Close(), syncDir(p.files, p.dir))
}
