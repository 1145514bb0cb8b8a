package snapshots

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"slices"

	"dmalloc/message"
)

// A restore commits in the directory, and writes the registers afterwards. From message.RestoringFormat on, the directory records
// that they are still to be written. In older formats, the client stores the same record in a note (a hidden register) before it
// commits. The note counts only while the directory lists the undo snapshot, which shows that the restore has committed.
//
// The record is a message.Restore. Its Undo is the undo snapshot, Undo.Undoes is the ID of the snapshot that is being restored,
// and RegisterTS is the timestamp of the restored registers, or 0 if there are none.

// noteBackend is a Backend that stores notes, as the functions of package registers with the same names do.
type noteBackend interface {
	ReadNote(ctx context.Context, number uint32) ([]byte, error)
	WriteNote(ctx context.Context, number uint32, value []byte) error
}

// noteNumber returns the number of the note of the restore that has this undo snapshot.
func noteNumber(undo string) uint32 { return crc32.ChecksumIEEE([]byte(undo)) }

// notes returns the backend's notes, or nil if the directory records restores by itself.
func (sc SnapshotClient) notes(d *message.Directory) noteBackend {
	if d.Format() >= message.RestoringFormat {
		return nil
	}
	notes, _ := sc.backend.(noteBackend)
	return notes
}

// UnfinishedRestore returns the Undo and RegisterTS of the latest restore whose registers may not all have been written, or nil.
func UnfinishedRestore(ctx context.Context, sc SnapshotClient, d *message.Directory) (*message.Restore, error) {
	notes := sc.notes(d)
	if notes == nil {
		return d.Restoring, nil
	}
	noted, err := notedRestores(ctx, notes, d.Snapshots)
	if err != nil || len(noted) == 0 {
		return nil, err
	}

	latest := &noted[len(noted)-1]
	if !isListed(d.Snapshots, latest.Undo.Undoes) {
		return nil, nil // its snapshot was removed, so nobody can finish it
	}
	return latest, nil
}

// notedRestores returns the restores that have a note, in the order of their undo snapshots.
func notedRestores(ctx context.Context, notes noteBackend, listed []message.Snapshot) ([]message.Restore, error) {
	undos := slices.DeleteFunc(slices.Clone(listed), func(s message.Snapshot) bool { return s.Undoes == "" })
	found := make([]message.Restore, len(undos))
	err := eachRegister(ctx, len(undos), func(ctx context.Context, i int) error {
		note, err := notes.ReadNote(ctx, noteNumber(undos[i].ID))
		var r message.Restore
		decodeErr := json.Unmarshal(note, &r)
		if decodeErr == nil && r.Undo != nil && r.Undo.ID == undos[i].ID { // another restore's note may have the same number
			found[i] = r
		}
		return err
	})
	return slices.DeleteFunc(found, func(r message.Restore) bool { return r.Undo == nil }), err
}

// recordStart writes the note of a restore that is about to commit. It does nothing if the snapshot has no registers, or if the
// directory records restores by itself.
func (sc SnapshotClient) recordStart(ctx context.Context, d *message.Directory, plan message.Restore) error {
	notes := sc.notes(d)
	if notes == nil || plan.RegisterTS == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()
	note := message.JSON(message.Restore{Undo: plan.Undo, RegisterTS: plan.RegisterTS})
	if err := notes.WriteNote(ctx, noteNumber(plan.Undo.ID), note); err != nil {
		return fmt.Errorf("write to the registers: %w; the restore has changed nothing", err)
	}
	return nil
}

// recordEnd records that a restore has written its registers, which also supersedes the earlier restores.
func (sc SnapshotClient) recordEnd(ctx context.Context, plan message.Restore) error {
	d := sc.backend.Directory()
	if d.Format() >= message.RestoringFormat {
		return sc.fenceRestores(ctx, plan.Undo.ID) // given the undo snapshot, the directory also clears its record (Restoring)
	}
	notes := sc.notes(d)
	if notes == nil {
		return nil
	}
	d, err := sc.backend.Decided(ctx)
	if err != nil {
		return err
	}

	// Erase the notes of this restore and of all earlier ones.
	own := slices.IndexFunc(d.Snapshots, func(s message.Snapshot) bool { return s.ID == plan.Undo.ID })
	noted, err := notedRestores(ctx, notes, d.Snapshots[:own+1])
	if err != nil {
		return err
	}
	return eachRegister(ctx, len(noted), func(ctx context.Context, i int) error {
		return notes.WriteNote(ctx, noteNumber(noted[i].Undo.ID), nil)
	})
}
