package registers

import (
	"context"

	"dmalloc/message"
)

// A note is a small value that a cluster of data format 6 or 7 kept for itself, because its directory could not record it. Stored
// notes are still read and erased. They have the lowest addresses of message.JobSpace, which users cannot see and snapshots omit.

// firstAfterNotes is the lowest address of message.JobSpace that is not a note.
const firstAfterNotes = 1 << 32

func noteRegister(number uint32) message.RegisterID {
	return message.RegisterID{Space: message.JobSpace, Address: uint64(number)}
}

// ReadNote returns a note, which is empty if it was never written or has been erased.
func ReadNote(ctx context.Context, rc RegisterClient, number uint32) ([]byte, error) {
	r, err := rc.readQuorum(ctx, noteRegister(number), 0)
	if message.CodeOf(err) == message.NotWritten {
		return nil, nil
	}
	return r.Value, err
}

// EraseNote erases a note on a quorum.
func EraseNote(ctx context.Context, rc RegisterClient, number uint32) error {
	tag := message.Tag{TS: 2, Writer: message.ClientID{1}, Op: 1} // every note was written with the timestamp 1
	return rc.overwrite(ctx, noteRegister(number), tag, nil)
}
