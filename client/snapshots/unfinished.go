package snapshots

import (
	"context"
	"encoding/json"
	"hash/crc32"
	"slices"

	"dmalloc/client/registers"
	"dmalloc/message"
)

// A restore commits in the directory, and writes the registers afterwards. Directory.Restoring records that they are still to be
// written. A cluster that was stopped during a restore in data format 6 or 7 has that record in a note (a hidden register)
// instead. The note counts only while the directory lists the undo snapshot, which shows that the restore has committed.
//
// The record is a message.Restore. Its Undo is the undo snapshot, Undo.Undoes is the ID of the snapshot that is being restored,
// and RegisterTS is the timestamp of the restored registers, or 0 if there are none.

// noteNumber returns the number of the note of the restore that has this undo snapshot.
func noteNumber(undo string) uint32 { return crc32.ChecksumIEEE([]byte(undo)) }

// UnfinishedRestore returns the Undo and RegisterTS of the latest restore if its registers may not all have been written, or nil.
func UnfinishedRestore(ctx context.Context, sc SnapshotClient, d *message.Directory) (*message.Restore, error) {
	return FindUnfinished(d, sc.noteReader(ctx))
}

// NoteReader returns the note with a number, which is empty if there is none.
type NoteReader func(number uint32) ([]byte, error)

// FindUnfinished is UnfinishedRestore for a cluster that need not be running.
func FindUnfinished(d *message.Directory, read NoteReader) (*message.Restore, error) {
	if d.Restoring != nil {
		return d.Restoring, nil
	}
	for _, s := range slices.Backward(d.Snapshots) {
		if s.Undoes == "" {
			continue
		}
		if !isListed(d.Snapshots, s.Undoes) {
			return nil, nil // the restored snapshot was removed, so nobody can finish the restore
		}
		return notedRestore(read, s.ID)
	}
	return nil, nil
}

// noteReader reads notes from a quorum.
func (sc SnapshotClient) noteReader(ctx context.Context) NoteReader {
	return func(number uint32) ([]byte, error) {
		ctx, cancel := context.WithTimeout(ctx, registerTimeout)
		defer cancel()
		return registers.ReadNote(ctx, sc.contents.Registers, number)
	}
}

// notedRestore returns the note of the restore that has this undo snapshot, or nil if there is none.
func notedRestore(read NoteReader, undo string) (*message.Restore, error) {
	note, err := read(noteNumber(undo))
	if err != nil {
		return nil, err
	}

	var r message.Restore
	if json.Unmarshal(note, &r) != nil || r.Undo == nil || r.Undo.ID != undo { // another restore's note may have the same number
		return nil, nil
	}
	return &r, nil
}

// recordEnd records that a restore has written its registers.
func (sc SnapshotClient) recordEnd(ctx context.Context, plan message.Restore) error {
	noted, err := notedRestore(sc.noteReader(ctx), plan.Undo.ID)
	if err != nil {
		return err
	}
	if noted == nil {
		return sc.fenceRestores(ctx, plan.Undo.ID) // given the undo snapshot, the directory also clears Restoring
	}

	ctx, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()
	return registers.EraseNote(ctx, sc.contents.Registers, noteNumber(plan.Undo.ID))
}
