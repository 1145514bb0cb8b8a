package chunkstore

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

const (
	writeErrorPause = 50 * time.Millisecond
	corruptionPause = time.Second // longer, because Pebble searches the damaged block for a flipped bit at each attempt
)

// background receives the errors of Pebble's background work. Pebble repeats failed work at once, for as long as the disk is
// full or a table is damaged, so the listener also slows it down.
type background struct {
	writeErrors chan error         // errors other than corruption, for a caller that waits for a flush; capacity 1
	stop        context.CancelFunc // ends the pauses; call it before closing the database, which waits for them
	retired     *atomic.Bool       // Store.Retire has been called, so the store will not be repaired
}

// listen sets the event listener of o, and returns the background to which that listener reports.
func listen(o *pebble.Options) background {
	ctx, stop := context.WithCancel(context.Background())
	b := background{writeErrors: make(chan error, 1), stop: stop, retired: new(atomic.Bool)}
	// BackgroundError is not told where its error comes from, so it compares the error with that of the last compaction.
	var lastCompactionErr atomic.Pointer[error]
	lastCompactionErr.Store(new(error))

	o.EventListener = &pebble.EventListener{
		DataCorruption: func(pebble.DataCorruptionInfo) {}, // the reader gets the error
		CompactionEnd:  func(info pebble.CompactionInfo) { lastCompactionErr.Store(&info.Err) },
		BackgroundError: func(err error) {
			pause := corruptionPause
			if !pebble.IsCorruptionError(err) {
				pause = writeErrorPause
				select {
				case b.writeErrors <- err:
				default:
				}
			} else if errors.Is(err, *lastCompactionErr.Load()) && !b.retired.Load() {
				// The error comes from a compaction, which holds the database's mutex here. A pause would block the repair of the
				// store. A retired store is never repaired, so it does pause.
				return
			}

			select {
			case <-time.After(pause):
			case <-ctx.Done():
			}
		},
	}
	return b
}
