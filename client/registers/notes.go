package registers

import (
	"context"

	"dmalloc/message"
)

// A note is a small value that the cluster keeps for itself, when the directory's data format is too old to record it. It is
// written once and erased once. Notes are stored in the lowest addresses of message.JobSpace, which users cannot see and
// snapshots omit.

// firstAfterNotes is the lowest address of message.JobSpace that is not a note.
const firstAfterNotes = 1 << 32

func noteRegister(number uint32) message.RegisterID {
	return message.RegisterID{Space: message.JobSpace, Address: uint64(number)}
}

// ReadNote returns a note, which is empty if it was never written or has been erased.
func ReadNote(ctx context.Context, rc RegisterClient, number uint32) ([]byte, error) {
	r, err := rc.readQuorum(ctx, noteRegister(number))
	if message.CodeOf(err) == message.NotWritten {
		return nil, nil
	}
	return r.Value, err
}

// WriteNote stores a note on a quorum. An empty value erases it.
func WriteNote(ctx context.Context, rc RegisterClient, number uint32, value []byte) error {
	// The tags are fixed, and that of the erasure is greater, so a delayed write can never undo the erasure.
	tag := message.Tag{TS: 1, Writer: message.ClientID{1}, Op: 1}
	if len(value) == 0 {
		tag.TS++
	}
	return rc.overwrite(ctx, noteRegister(number), tag, value)
}
